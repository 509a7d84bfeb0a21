/**
 * How ggml packs a tensor's values: `values` of them make a block of `bytes`. From ggml's type table
 * (https://github.com/ggml-org/ggml, ggml.c `type_traits`); numbers that are missing were retired.
 */
export interface GgmlType {
  readonly values: number;
  readonly bytes: number;
}

const TABLE: Readonly<Record<number, readonly [values: number, bytes: number]>> = {
  0: [1, 4],
  1: [1, 2],
  2: [32, 18],
  3: [32, 20],
  6: [32, 22],
  7: [32, 24],
  8: [32, 34],
  9: [32, 36],
  10: [256, 84],
  11: [256, 110],
  12: [256, 144],
  13: [256, 176],
  14: [256, 210],
  15: [256, 292],
  16: [256, 66],
  17: [256, 74],
  18: [256, 98],
  19: [256, 50],
  20: [32, 18],
  21: [256, 110],
  22: [256, 82],
  23: [256, 136],
  24: [1, 1],
  25: [1, 2],
  26: [1, 4],
  27: [1, 8],
  28: [1, 8],
  29: [256, 56],
  30: [1, 2],
  34: [256, 54],
  35: [256, 66],
  39: [32, 17],
  40: [64, 36],
  41: [128, 18],
  42: [64, 18],
  43: [1, 1],
};

/** The block layout of a ggml type number; undefined if this build of the engine does not know it. */
export function ggmlType(number: number): GgmlType | undefined {
  const entry = TABLE[number];
  return entry === undefined ? undefined : { values: entry[0], bytes: entry[1] };
}
