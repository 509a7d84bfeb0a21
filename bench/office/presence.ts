import { seededRandom } from '#runtime/simulation/random.ts';

export const HOUR = 60;
export const DAY = 24 * HOUR;
export const WEEK = 7 * DAY;
const COLUMNS = ['desk', 'from_minute', 'to_minute'];
const MAX_DESKS = 1_000;

/** One desk's week, which repeats: 1 for each minute in which its user is present. Minute 0 is Monday 00:00. */
export type Presence = Uint8Array;

/** Users work from about 8:30 to 17:15, with a lunch break and up to three meetings. They miss 15 % of the weekdays, and few come at weekends. */
export function generatedWeek(desks: number, seed: number): Presence[] {
  const random = seededRandom(seed);
  const about = (mean: number, spread: number): number => Math.round(mean + (random() + random() - 1) * spread);
  return Array.from({ length: desks }, () => {
    const week = new Uint8Array(WEEK);
    for (let n = 0; n < 7; n++) {
      if (random() < (n < 5 ? 0.15 : 0.97)) continue;
      const day = week.subarray(n * DAY, (n + 1) * DAY);
      day.fill(1, about(8.5 * HOUR, 90), about(17.25 * HOUR, 120));
      const meetings = Array.from({ length: Math.floor(random() * 4) }, () => Math.round((9 + random() * 7) * HOUR));
      for (const from of [about(12.25 * HOUR, 45), ...meetings]) day.fill(0, from, from + about(45, 30));
    }
    return week;
  });
}

/** Each desk has an early, a day or a late shift of eight hours on weekdays, with a break of 5 to 20 minutes after every one or two hours. */
export function weekOfShifts(desks: number, seed: number): Presence[] {
  const random = seededRandom(seed);
  const between = (least: number, most: number): number => Math.round(least + random() * (most - least));
  return Array.from({ length: desks }, (_, desk) => {
    const week = new Uint8Array(WEEK);
    for (let day = 0; day < 5; day++) {
      const start = day * DAY + (6 + 4 * (desk % 3)) * HOUR + between(-10, 10);
      const shift = week.subarray(start, start + 8 * HOUR).fill(1);
      for (let from = between(HOUR, 2 * HOUR); from < shift.length; from += between(HOUR, 2 * HOUR))
        shift.fill(0, from, from + between(5, 20));
    }
    return week;
  });
}

/** Reads CSV rows of `desk,from_minute,to_minute`, each a period of presence without its end. */
export function parseTrace(bytes: Uint8Array): Presence[] {
  const encoding = bytes[0] === 0xff ? 'utf-16le' : bytes[0] === 0xfe ? 'utf-16be' : 'utf-8';
  const lines = new TextDecoder(encoding).decode(bytes).split(/\r\n?|\n/);
  const cellsOf = (line: string): string[] => line.split(/[,;\t]/).map((cell) => cell.trim().replaceAll('"', '').toLowerCase());
  const [header, ...rows] = lines.map((line, n) => ({ n: n + 1, cells: cellsOf(line) })).filter(({ cells }) => cells.join('') !== '');
  const places = COLUMNS.map((name) => header?.cells.indexOf(name) ?? -1);
  if (places.includes(-1) || rows.length === 0) throw new RangeError(`a trace needs the header ${COLUMNS.join()} and at least one row`);
  const desks = new Map<string, Presence>();
  for (const { n, cells } of rows) {
    const [desk = '', from = '', to = ''] = places.map((place) => cells[place]);
    if (!/^\d+ \d+$/.test(`${from} ${to}`) || Number(from) >= Number(to) || Number(to) > WEEK)
      throw new RangeError(`line ${n} of the trace needs whole minutes with 0 <= from_minute < to_minute <= ${WEEK}`);
    desks.set(desk, (desks.get(desk) ?? new Uint8Array(WEEK)).fill(1, Number(from), Number(to)));
    if (desks.size > MAX_DESKS) throw new RangeError(`a trace has at most ${MAX_DESKS} desks`);
  }
  if (![...desks.values()].some((week) => week.includes(0))) throw new RangeError('no desk of the trace is ever free');
  return [...desks.values()];
}
