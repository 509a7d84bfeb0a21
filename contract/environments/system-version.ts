import { z } from 'zod';

/** The version of glibc on Linux, or of macOS. It decides which binary packages a machine can load. */
export const SystemVersion = z.string().regex(/^\d{1,3}\.\d{1,3}$/, 'expected a version of glibc or macOS, such as 2.34 or 14.0');

export function isOlder(version: string, than: string): boolean {
  return version.localeCompare(than, 'en', { numeric: true }) < 0;
}
