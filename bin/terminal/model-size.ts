import { gib } from '#contract/gib.ts';

/** The size of a model: in GiB, or in MiB when it is small. */
export function modelSize(bytes: number): string {
  return bytes < 1024 ** 3 / 10 ? `${(bytes / 1024 ** 2).toFixed(1)} MiB` : gib(bytes);
}
