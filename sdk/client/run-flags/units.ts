import prettyMs from 'pretty-ms';

import { GridError } from '#runtime/errors.ts';

const MIB_IN: Readonly<Record<string, number>> = { k: 1 / 1024, m: 1, g: 1024, t: 1024 * 1024 };
const SECONDS_IN: Readonly<Record<string, number>> = { s: 1, m: 60, h: 3600, d: 86_400 };

export function badFlag(flag: string, message: string, fix: string): GridError {
  return new GridError('BAD_CONFIGURATION', message, { path: flag, fix });
}

export function parseWhole(text: string, flag: string, min: number, max: number): number {
  const value = /^\d+$/.test(text) ? Number(text) : Number.NaN;
  if (value >= min && value <= max) return value;
  throw badFlag(flag, `${JSON.stringify(text)} is not a whole number from ${min} to ${max}`, `give a number from ${min} to ${max}`);
}

/** Parses a size such as `512M`, `2G` or `1.5GiB` to whole MiB, rounded up. All units are binary. A bare number is refused as ambiguous. */
export function parseMiB(text: string, flag: string, maxMiB: number): number {
  const [, amount, unit = ''] = /^(\d+(?:\.\d+)?) ?([kmgt])i?b?$/.exec(text.toLowerCase()) ?? [];
  if (amount === undefined) throw badFlag(flag, `${JSON.stringify(text)} is not a size with a unit`, 'write it like 512M or 2G');
  const mib = Math.ceil(Number(amount) * (MIB_IN[unit] ?? 0));
  if (mib < 1 || mib > maxMiB) throw badFlag(flag, `${text} is out of range`, `give a size from 1M to ${maxMiB / 1024}G`);
  return mib;
}

/** Parses a duration such as `90s`, `10m`, `1h30m` or `1d` to whole seconds, rounded up. A bare number is refused as ambiguous. */
export function parseSeconds(text: string, flag: string, maxDays: number): number {
  const parts = [...text.toLowerCase().matchAll(/(\d+(?:\.\d+)?)(sec|min|[smhd])/gy)];
  if (text === '' || parts.map(([whole]) => whole).join('').length !== text.length) {
    throw badFlag(flag, `${JSON.stringify(text)} is not a duration with a unit`, 'write it like 90s, 10m, 2h or 1d');
  }
  const exact = parts.reduce((sum, [, amount, unit = '']) => sum + Number(amount) * (SECONDS_IN[unit.charAt(0)] ?? 0), 0);
  // 1.1 × 3600 is slightly more than 3960 in floating point.
  const seconds = Math.ceil(Number(exact.toFixed(6)));
  if (seconds < 1 || seconds > maxDays * 86_400) throw badFlag(flag, `${text} is out of range`, `give a duration from 1s to ${maxDays}d`);
  return seconds;
}

/** A duration as `parseSeconds` reads it, such as `1h30m`. */
export function durationText(seconds: number): string {
  const ms = Math.round(seconds) * 1_000;
  return ms > 0 ? prettyMs(ms, { hideYear: true }).replaceAll(' ', '') : '0s';
}

export function parsePriority(text: string, flag = '--priority'): number {
  if (/^[-+]?\d+$/.test(text) && Math.abs(Number(text)) <= 100) return Number(text);
  throw badFlag(flag, `${JSON.stringify(text)} is not a whole number from -100 to 100`, 'give a number from -100 to 100');
}
