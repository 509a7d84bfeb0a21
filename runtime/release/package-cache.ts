import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { createReadStream, existsSync } from 'node:fs';
import { mkdir, mkdtemp, readdir, rm, stat, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { pipeline } from 'node:stream/promises';
import { promisify } from 'node:util';

import { GridError, messageOf } from '#runtime/errors.ts';
import { nullIfMissing } from '#runtime/os/missing-file.ts';
import { rename } from '#runtime/os/rename.ts';
import { NPM_DEFAULTS, withoutOwnNode } from '#runtime/programs/programs.js';

import { digestOf, type EnginePackage } from './locked-packages.ts';
import { addressOf, type PinnedArchive } from './pinned-archives.ts';

const NPM_TIMEOUT_MS = 3_600_000;
const MAX_NPM_OUTPUT_BYTES = 16 * 1024 * 1024;

/** The coordinator's cache of the packages that machines need, by digest. It downloads npm packages with its own npm and settings. */
export class PackageCache {
  readonly #folder: string;
  readonly #closed = new AbortController();
  /** Downloads in progress, by digest. */
  readonly #running = new Map<string, Promise<void>>();
  /** The change time of each file when it was found intact, by digest. */
  readonly #verified = new Map<string, number>();

  constructor(folder: string) {
    this.#folder = folder;
  }

  /** The file of a cached package, or null. */
  find(digest: string): string | null {
    const file = this.#fileOf(digest);
    return existsSync(file) ? file : null;
  }

  /** Removes those of these packages whose file is damaged, so that they are downloaded again. It reads only files that have changed. */
  async removeDamaged(digests: readonly string[]): Promise<void> {
    for (const digest of digests) {
      const file = this.#fileOf(digest);
      const changedAt = (await stat(file).catch(nullIfMissing))?.ctimeMs;
      if (changedAt === undefined || this.#verified.get(digest) === changedAt) continue;
      if ((await hashOf(file, digest.length === 64 ? 'sha256' : 'sha512')) === digest) this.#verified.set(digest, changedAt);
      else await rm(file, { force: true });
    }
  }

  /** Resolves when all these packages are cached. @throws GridError UNREACHABLE if they cannot be downloaded */
  async fetch(packages: readonly EnginePackage[]): Promise<void> {
    await this.removeDamaged(packages.map(digestOf));
    const missing = packages.filter((one) => !this.#running.has(digestOf(one)) && this.find(digestOf(one)) === null);
    if (missing.length > 0) {
      const download = this.#download(missing).finally(() => missing.forEach((one) => this.#running.delete(digestOf(one))));
      for (const one of missing) this.#running.set(digestOf(one), download);
    }
    await Promise.all(packages.flatMap((one) => this.#running.get(digestOf(one)) ?? []));
  }

  /** Ends the downloads in progress. */
  async close(): Promise<void> {
    this.#closed.abort();
    await Promise.allSettled(this.#running.values());
  }

  #fileOf(digest: string): string {
    return path.join(this.#folder, `${digest}.tgz`);
  }

  async #download(wanted: readonly EnginePackage[]): Promise<void> {
    const packages = wanted.filter((one) => 'sha512' in one);
    await mkdir(this.#folder, { recursive: true });
    const temporary = await mkdtemp(path.join(this.#folder, 'download-'));
    try {
      for (const one of wanted) if ('url' in one) await this.#fetchArchive(one, path.join(temporary, 'archive'));
      if (packages.length > 0) await this.#pack([...new Set(packages.map(({ name, version }) => `${name}@${version}`))], temporary);
      for (const name of await readdir(temporary)) {
        const file = path.join(temporary, name);
        await rename(file, this.#fileOf(await hashOf(file, 'sha512')));
      }
      const wrong = packages.find(({ sha512 }) => this.find(sha512) === null);
      if (wrong !== undefined)
        throw new GridError('UNREACHABLE', `the registry's ${wrong.name}@${wrong.version} does not match its lockfile`);
    } finally {
      await rm(temporary, { recursive: true, force: true });
    }
  }

  async #fetchArchive(archive: PinnedArchive, file: string): Promise<void> {
    try {
      const response = await fetch(addressOf(archive), { signal: this.#closed.signal });
      await writeFile(file, response.body ?? '');
      if (!response.ok) throw new Error(`status ${response.status}`);
      if ((await hashOf(file, 'sha256')) !== archive.sha256) throw new Error('it does not match its pinned hash');
      await rename(file, this.#fileOf(archive.sha256));
    } catch (cause) {
      throw new GridError('UNREACHABLE', `the coordinator cannot download ${addressOf(archive)}: ${messageOf(cause)}`, { cause });
    }
  }

  async #pack(specs: readonly string[], cwd: string): Promise<void> {
    const isWindows = process.platform === 'win32';
    const args = ['pack', '--ignore-scripts', ...NPM_DEFAULTS, '--prefer-offline', '--loglevel=error', ...specs];
    const options = { cwd, shell: isWindows, timeout: NPM_TIMEOUT_MS, maxBuffer: MAX_NPM_OUTPUT_BYTES, signal: this.#closed.signal };
    await promisify(execFile)(isWindows ? 'npm.cmd' : 'npm', args, { ...options, env: withoutOwnNode() }).catch((cause: unknown) => {
      const others = specs.length > 1 ? ` and ${specs.length - 1} other packages` : '';
      throw new GridError('UNREACHABLE', `the coordinator cannot download ${specs[0]}${others} with npm`, {
        fix: 'give the coordinator npm and access to an npm registry; its log has the cause',
        cause,
      });
    });
  }
}

async function hashOf(file: string, algorithm: string): Promise<string> {
  const hash = createHash(algorithm);
  await pipeline(createReadStream(file), hash);
  return hash.digest('hex');
}
