import { execFile } from 'node:child_process';
import { lstatSync } from 'node:fs';
import { chmod, mkdir, readdir, rm, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { promisify } from 'node:util';

import { FileSnapshot } from '#agent/bundle/file-snapshot.ts';
import { DPKG_STATUS, installedPackages, settingsOf } from '#runtime/os/debian-packages.ts';
import { type PackagedSetting, readUnchanged, type UnchangedSetting } from '#runtime/os/packaged-settings.ts';
import { rename } from '#runtime/os/rename.ts';

import { foldersAbove } from './bubblewrap/environment-view.ts';
import { hasOwnMount, linkTimeZone } from './bubblewrap/system-view.ts';
import type { SettingsView } from './process-tree.ts';

/** This file would give `corpgrid exec` a different prompt and greeting on each distribution. */
const INTERACTIVE_SHELL = '/etc/bash.bashrc';
const RPM_DATABASES = ['rpmdb.sqlite', 'Packages', 'Packages.db'].map((name) => `/var/lib/rpm/${name}`);

async function rpmSettings(root: string): Promise<PackagedSetting[]> {
  const args = ['--dbpath', path.join(root, 'var/lib/rpm'), '--query', '--all', '--configfiles', '--dump'];
  const { stdout } = await promisify(execFile)('/usr/bin/rpm', args, { env: {}, timeout: 60_000, maxBuffer: Infinity });
  return [...stdout.matchAll(/^(\/etc\/.+?) \d+ \d+ ([0-9a-f]{32,}) /gm)].map(([, file = '', digest = '']) => ({ path: file, digest }));
}

/**
 * The files in /etc that every user may read and that are unchanged from their package. Sandboxes mount a copy of the verified bytes, which
 * takes one mount however many files there are, and shows no later edit.
 */
export class PublicSettings {
  readonly #folder: string;
  readonly #root: string;
  #latest: Promise<unknown> = Promise.resolve();
  #packaged: { readonly stamp: string; readonly settings: PackagedSetting[]; readonly paths: string[] } | undefined;
  #verified: { readonly stamp: string; readonly view: SettingsView; readonly snapshot: FileSnapshot } | undefined;
  /** The digests of the copies, by path. Empty if a copy may be damaged. */
  readonly #copied = new Map<string, string>();

  /** `folder` is replaced by the copy. `root` holds the system. */
  constructor(folder: string, root = '/') {
    this.#folder = folder;
    this.#root = root;
  }

  /** Costs one `lstat` for each setting and for its copy, unless something has changed. */
  current(): Promise<SettingsView> {
    const view = this.#latest.then(() => this.#refresh());
    this.#latest = view.catch(() => undefined);
    return view;
  }

  /** Changes with the contents and permissions of these paths. Empty if none exists. */
  #changeTimesOf(paths: readonly string[]): string {
    const times = paths.map((file) => {
      try {
        return lstatSync(this.#root + file).ctimeMs;
      } catch {
        return '';
      }
    });
    return times.join('');
  }

  async #listPackaged(): Promise<PackagedSetting[]> {
    const packages = await installedPackages(this.#root);
    return packages.length === 0 && this.#changeTimesOf(RPM_DATABASES) !== '' ? rpmSettings(this.#root) : settingsOf(packages, this.#root);
  }

  async #refresh(): Promise<SettingsView> {
    const databases = this.#changeTimesOf([DPKG_STATUS, ...RPM_DATABASES]);
    if (this.#packaged?.stamp !== databases) {
      // Commands also run on a machine whose package database is closed to the agent.
      const listed = await this.#listPackaged().catch(() => []);
      const settings = listed.filter((setting) => setting.path !== INTERACTIVE_SHELL && !hasOwnMount(setting.path));
      const paths = new Set(settings.flatMap((setting) => [...foldersAbove(setting.path), setting.path]));
      this.#packaged = { stamp: databases, settings, paths: [...paths] };
    }
    const stamp = databases + this.#changeTimesOf(this.#packaged.paths);
    if ((await this.#verified?.snapshot.isIntact()) !== true) for (const file of this.#copied.keys()) this.#copied.set(file, '');
    else if (this.#verified?.stamp === stamp) return this.#verified.view;
    const view = await this.#verify(this.#packaged.settings);
    const copies = ['/etc', ...view.files].map((file) => ({ path: file.slice(1) }));
    this.#verified = { stamp, view, snapshot: await FileSnapshot.take(this.#folder, copies) };
    return view;
  }

  /** Updates the copy in place, because running sandboxes have mounted it. */
  async #verify(settings: readonly PackagedSetting[]): Promise<SettingsView> {
    const copy = path.join(this.#folder, 'etc');
    if (this.#verified === undefined) await rm(this.#folder, { recursive: true, force: true });
    await this.#makeFolder('/etc');
    if (lstatSync(path.join(copy, 'localtime'), { throwIfNoEntry: false }) === undefined) linkTimeZone(copy);
    const files = new Set<string>();
    for (const setting of settings) {
      const unchanged = readUnchanged(setting, this.#root);
      if (unchanged === null) continue;
      files.add(setting.path);
      if (this.#copied.get(setting.path) !== setting.digest) await this.#copy(setting, unchanged);
    }
    for (const file of [...this.#copied.keys()].filter((each) => !files.has(each))) {
      await rm(this.#folder + file, { force: true });
      this.#copied.delete(file);
    }
    const folders: string[] = [];
    for (const folder of new Set([...files].map((file) => path.dirname(file)))) {
      const names = await readdir(this.#root + folder).catch(() => undefined);
      if (names?.every((name) => files.has(`${folder}/${name}`)) === true) folders.push(folder);
    }
    return { copy, files: [...files], folders };
  }

  /** The modes are set whatever the umask is, because commands may run as another user. */
  async #makeFolder(folder: string): Promise<void> {
    if ((await mkdir(this.#folder + folder, { recursive: true })) === undefined) return;
    for (const each of [...foldersAbove(folder), folder]) await chmod(this.#folder + each, 0o755);
  }

  async #copy(setting: PackagedSetting, { contents, isExecutable }: UnchangedSetting): Promise<void> {
    const draft = path.join(this.#folder, 'draft');
    await this.#makeFolder(path.dirname(setting.path));
    await writeFile(draft, contents);
    await chmod(draft, isExecutable ? 0o755 : 0o644);
    await rename(draft, this.#folder + setting.path);
    this.#copied.set(setting.path, setting.digest);
  }
}
