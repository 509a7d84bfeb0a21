const GIB = 1024 ** 3;

/** The size of a model: in GiB, or in MiB when it is small. */
export function gib(bytes: number): string {
  return bytes < GIB / 10 ? `${(bytes / 1024 ** 2).toFixed(1)} MiB` : `${(bytes / GIB).toFixed(1)} GiB`;
}
