import { replaceConstants } from './thresholds/replace-constants.ts';
import { TIMERS } from './timers.ts';

/** With `--import`, shortens the timers that the query of this module's URL names. */
const names = new URL(import.meta.url).search.slice(1).split(',');
replaceConstants(Object.entries(TIMERS).flatMap(([name, row]) => (names.includes(name) ? [row] : [])));
