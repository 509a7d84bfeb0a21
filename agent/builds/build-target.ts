import { type EnvironmentPlatform, systemOf } from '#contract/environments/built-environment.ts';
import type { EnvironmentLock } from '#contract/environments/environment-lock.ts';
import { isOlder } from '#contract/environments/system-version.ts';
import { systemVersion } from '#runtime/os/node-libraries.ts';

import { BuildFailure } from './build-failure.ts';

/** The versions of glibc and macOS that a build tries after the oldest that an agent can have. uv knows each of them. */
const NEWER = { linux: ['2.31', '2.34', '2.35', '2.39'], darwin: ['14.0', '15.0'], win32: [] };
/** How uv and micromamba say that a package may exist for a newer system. */
const NEEDS_NEWER = /matching platform tag|no usable wheels|__glibc|__osx/;

/** The oldest system for which a build chooses its packages. */
export class BuildTarget {
  /** Undefined: every agent of the platform. */
  minSystem: string | undefined;
  readonly #newer: readonly string[];

  constructor(platform: EnvironmentPlatform, lock?: EnvironmentLock) {
    this.#newer = NEWER[systemOf(platform)];
    // Packages such as PyTorch have no current wheels for macOS 13, and a resolver would silently take an old release.
    const isOldMac = process.platform === 'darwin' && isOlder(systemVersion() ?? '', '14');
    this.minSystem = lock === undefined && platform === 'darwin-arm64' && !isOldMac ? '14.0' : lock?.minSystem;
  }

  /** Repeats `resolve` for newer systems while a package needs one. */
  async raisedFor<T>(resolve: () => Promise<T>): Promise<T> {
    try {
      return await resolve();
    } catch (error) {
      const next = this.#newer.find((version) => isOlder(this.minSystem ?? '0', version));
      if (next === undefined || !(error instanceof BuildFailure) || !NEEDS_NEWER.test(error.message)) throw error;
      this.minSystem = next;
      return this.raisedFor(resolve);
    }
  }
}
