import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { createReadStream, existsSync } from 'node:fs';
import { mkdir, mkdtemp, readdir, rm } from 'node:fs/promises';
import path from 'node:path';
import { pipeline } from 'node:stream/promises';
import { promisify } from 'node:util';

import { GridError } from '#runtime/errors.ts';
import { rename } from '#runtime/os/rename.ts';
import { NPM_DEFAULTS } from '#runtime/programs/programs.js';

import type { LockedPackage } from './locked-packages.ts';

const NPM_TIMEOUT_MS = 3_600_000;
const MAX_NPM_OUTPUT_BYTES = 16 * 1024 * 1024;

/** The tarballs of npm packages that machines need, by their SHA-512. The coordinator gets each once, with its own npm and npm settings. */
export class PackageCache {
  readonly #folder: string;
  readonly #closed = new AbortController();
  /** Downloads in progress, by SHA-512. */
  readonly #running = new Map<string, Promise<void>>();

  constructor(folder: string) {
    this.#folder = folder;
  }

  /** The file of a cached package, or null. */
  find(sha512: string): string | null {
    const file = this.#fileOf(sha512);
    return existsSync(file) ? file : null;
  }

  /** Resolves when all these packages are cached. @throws GridError UNREACHABLE if npm cannot get them */
  async fetch(packages: readonly LockedPackage[]): Promise<void> {
    const missing = packages.filter(({ sha512 }) => !this.#running.has(sha512) && this.find(sha512) === null);
    if (missing.length > 0) {
      const download = this.#download(missing).finally(() => missing.forEach(({ sha512 }) => this.#running.delete(sha512)));
      for (const { sha512 } of missing) this.#running.set(sha512, download);
    }
    await Promise.all(packages.flatMap(({ sha512 }) => this.#running.get(sha512) ?? []));
  }

  /** Ends the downloads in progress. */
  async close(): Promise<void> {
    this.#closed.abort();
    await Promise.allSettled(this.#running.values());
  }

  #fileOf(sha512: string): string {
    return path.join(this.#folder, `${sha512}.tgz`);
  }

  async #download(packages: readonly LockedPackage[]): Promise<void> {
    await mkdir(this.#folder, { recursive: true });
    const temporary = await mkdtemp(path.join(this.#folder, 'download-'));
    try {
      await this.#pack([...new Set(packages.map(({ name, version }) => `${name}@${version}`))], temporary);
      for (const name of await readdir(temporary)) {
        const hash = createHash('sha512');
        await pipeline(createReadStream(path.join(temporary, name)), hash);
        await rename(path.join(temporary, name), this.#fileOf(hash.digest('hex')));
      }
      const wrong = packages.find(({ sha512 }) => this.find(sha512) === null);
      if (wrong !== undefined)
        throw new GridError('UNREACHABLE', `the registry's ${wrong.name}@${wrong.version} does not match its lockfile`);
    } finally {
      await rm(temporary, { recursive: true, force: true });
    }
  }

  async #pack(specs: readonly string[], cwd: string): Promise<void> {
    const isWindows = process.platform === 'win32';
    const args = ['pack', '--ignore-scripts', ...NPM_DEFAULTS, '--prefer-offline', '--loglevel=error', ...specs];
    const options = { cwd, shell: isWindows, timeout: NPM_TIMEOUT_MS, maxBuffer: MAX_NPM_OUTPUT_BYTES, signal: this.#closed.signal };
    await promisify(execFile)(isWindows ? 'npm.cmd' : 'npm', args, options).catch((cause: unknown) => {
      const others = specs.length > 1 ? ` and ${specs.length - 1} other packages` : '';
      throw new GridError('UNREACHABLE', `the coordinator cannot download ${specs[0]}${others} with npm`, {
        fix: 'give the coordinator npm and access to an npm registry; its log has the cause',
        cause,
      });
    });
  }
}
