import { replaceConstants } from './replace-constants.ts';
import { COMPARED } from './table.ts';

/** With `--import`, replaces the thresholds by their lowered values. */
replaceConstants(COMPARED.flatMap(([file, constant, , , lowered]) => (lowered === undefined ? [] : [[file, constant, lowered] as const])));
