import { lstatSync, readlinkSync, type Stats } from 'node:fs';
import path from 'node:path';

import { AUTHORITIES_PATH } from '#contract/environments/built-environment.ts';
import { checkTotals } from '#runtime/environments/manifest.ts';
import { checkReadable } from '#runtime/files/file-platform.ts';
import { type PackagedSetting, readUnchanged } from '#runtime/os/packaged-settings.ts';

import { type FoundFile, foundFile } from '../pack/found-file.ts';
import { unreadableReason } from '../pack/left-out.ts';

/** A sandbox has its own folders at these paths. */
const SANDBOX_FOLDERS = /^\/(tmp|run|work|data)(\/|$)/;
const NEVER_SENT = /^\/(proc|sys|dev|corpgrid)(\/|$)/;
const AUTHORITY_LISTS = /^\/etc\/ssl\/certs\/(ca-certificates\.crt|java\/cacerts)$/;
const MAX_LINKS = 40;

/** The path at which a shard sees a file that `--bring` sends: its own path, or that path below /brought if the sandbox uses it. */
export function placeOf(location: string): string {
  return SANDBOX_FOLDERS.test(location) ? `/brought${location}` : location;
}

/** A selection of this machine's files, links and folders, by absolute paths that lead through no link. */
export class SystemTree {
  readonly files = new Map<string, FoundFile>();
  readonly links = new Map<string, string>();
  readonly folders = new Set<string>();
  /** The paths that are not sent, each with the reason. */
  readonly refused = new Map<string, string>();
  readonly #settings: ReadonlyMap<string, PackagedSetting> | undefined;

  /** @param settings the files of /etc that may be added if they are unchanged. With `all`, the caller judges them */
  constructor(settings: readonly PackagedSetting[] | 'all') {
    if (settings !== 'all') this.#settings = new Map(settings.map((setting) => [setting.path, setting]));
  }

  has(location: string): boolean {
    return this.files.has(location) || this.folders.has(location) || this.links.has(location);
  }

  /** Adds one entry with the folders and links that lead to it. Returns its path in the tree, unless it is missing or refused. */
  add(given: string, depth = 0): string | undefined {
    if (given === path.dirname(given) || this.has(given)) return given;
    const parent = this.follow(path.dirname(given), depth);
    if (parent === undefined) return undefined;
    const location = path.join(parent, path.basename(given));
    if (location === '/' || this.has(location)) return location;
    if (this.refused.has(location) || NEVER_SENT.test(location)) return undefined;
    checkTotals(this.files.size + this.folders.size + this.links.size, 0);
    try {
      const stats = lstatSync(location, { throwIfNoEntry: false });
      if (stats?.isDirectory()) this.folders.add(location);
      else if (stats?.isSymbolicLink()) this.links.set(location, readlinkSync(location));
      else if (stats?.isFile()) this.#addFile(location, stats);
      else if (location.includes('\ufffd')) this.refuse(location, 'has a name that is not UTF-8');
    } catch (error) {
      this.refuse(location, unreadableReason(error));
    }
    return this.has(location) ? location : undefined;
  }

  /** Like `add`, and continues to the end of a link. */
  follow(given: string, depth = 0): string | undefined {
    const location = depth > MAX_LINKS ? undefined : this.add(given, depth);
    const target = this.links.get(location ?? '');
    if (location === undefined || target === undefined) return location;
    // `path.join` would remove a `..` that follows a link.
    return this.follow(path.isAbsolute(target) ? target : `${path.dirname(location).replace(/\/$/, '')}/${target}`, depth + 1);
  }

  refuse(location: string, reason: string): void {
    this.files.delete(location);
    this.refused.set(location, reason);
  }

  #addFile(location: string, stats: Stats): void {
    // These lists are generated, so the agent provides those of its machine.
    if (this.#settings !== undefined && AUTHORITY_LISTS.test(location))
      return void this.links.set(location, location.replace('/etc/ssl/certs', AUTHORITIES_PATH));
    if (this.#settings !== undefined && location.startsWith('/etc/')) {
      const setting = this.#settings.get(location);
      if (setting === undefined || readUnchanged(setting) === null) return this.refuse(location, 'is not an unchanged file of a package');
    }
    checkReadable(location, stats);
    this.files.set(location, foundFile(placeOf(location).slice(1), location, stats));
  }
}
