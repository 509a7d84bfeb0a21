import { sizeText } from '#contract/data/size-text.ts';

import { fail, ok, warn, type Verdict } from './finding.ts';

/** Rates measured values. */

const GIB = 1024 ** 3;
const OLDEST_NODE = 26;
/** Below `comfortable`, a model or a large job can fill the disk. */
const DISK = { minimum: GIB, comfortable: 5 * GIB };
/** Signed URLs are valid for 15 minutes or more. */
const SKEW_MS = { noticed: 5_000, harmful: 300_000 };

export function rateNode(version: string): Verdict {
  const major = Number(/^v(\d+)\./.exec(version)?.[1] ?? 0);
  if (major >= OLDEST_NODE) return ok(`Node ${version}`);
  return fail(`Node ${version}`, `start with npm run corpgrid, which installs Node ${OLDEST_NODE}; or install it`);
}

export function rateDisk(folder: string, freeBytes: number): Verdict {
  const free = `${sizeText(freeBytes)} free at ${folder}`;
  if (freeBytes < DISK.minimum) return fail(free, 'free some space, or name another folder');
  if (freeBytes < DISK.comfortable) return warn(free, 'free some space before large jobs and models fill it');
  return ok(free);
}

/** `skewMs`: how far the other clock is ahead of this machine's, give or take `uncertainMs`. */
export function rateSkew(subject: string, skewMs: number, uncertainMs: number): Verdict {
  const off = Math.max(0, Math.abs(skewMs) - uncertainMs);
  if (off < SKEW_MS.noticed) return ok(`agrees with ${subject}`);
  const text = `${(off / 1_000).toFixed(1)} s ${skewMs > 0 ? 'behind' : 'ahead of'} ${subject}`;
  const fix = 'synchronise both machines with a time server (timedatectl set-ntp true, chronyd, w32tm)';
  return off >= SKEW_MS.harmful ? fail(text, fix) : warn(text, fix);
}
