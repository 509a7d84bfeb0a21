/**
 * The most rows (tokens) in a round, which here is one batch of the engine for all streams (running completions). Each row needs memory for
 * its logits, and longer drafts gain little.
 */
const MAX_ROWS = 32;
export const MAX_DRAFT = MAX_ROWS - 1;
/** The draft lengths to choose from. They are few, because each must be measured, and kernels compute rows in tiles of 2 and 4. */
const LENGTHS = [1, 3, 5, 7, 11, 15, 23, MAX_DRAFT];
/** The batches that load all kernels for drafts on a GPU, which has one for each number of rows up to 8, and one for more. */
export const WARM_UP_DRAFT_ROWS = LENGTHS.map((length) => length + 1).filter((rows) => rows <= 12);
/** Drafts must promise this many times the speed without them, because both cost and acceptance are estimates. */
const MIN_GAIN = 1.1;
/** No stream is expected to become slower than by this factor for the drafts of others. */
const MAX_SLOWDOWN = 1.25;
/** A cost is the minimum of this many recent ones: other load only adds time, and the first batch of a size allocates memory. */
const RECENT_SAMPLES = 3;
/** A cost that has not been measured for this many rounds is forgotten, because streams grow longer and the machine's load changes. */
const FORGET_AFTER_ROUNDS = 256;

/** What a stream could verify in its next batch. */
export interface DraftOffer {
  /** For each draft token, the probability that it and all before it are accepted. */
  readonly chances: readonly number[];
  /** The longest draft that fits into the context. */
  readonly room: number;
}

/** The measurements of rounds with one number of streams. */
interface Costs {
  /** The durations of the last rounds without drafts, in milliseconds. */
  plainMs: readonly number[];
  /** By the length of the drafts: durations as multiples of a round without drafts at that time, and the round of the last one. */
  readonly drafted: Map<number, { readonly ratios: readonly number[]; readonly round: number }>;
}

/**
 * Chooses the length of drafts that promises the most tokens per second, from the streams' chances and the measured cost of rows. That cost
 * ranges from nearly nothing, on a GPU or over a slow network, to more than a batch of one row, for the second row on some CPUs.
 */
export class DraftPlanner {
  readonly #costs = new Map<number, Costs>();
  #round = 0;

  /**
   * One length for the drafts of all streams of a round, or 0.
   *
   * @param delaysOthers other work waits for this round
   */
  lengthFor(offers: readonly DraftOffer[], delaysOthers: boolean): number {
    let best = { length: 0, gain: MIN_GAIN };
    for (const length of LENGTHS) {
      if (offers.length * (length + 1) > MAX_ROWS || offers.some(({ room }) => room < length)) break;
      const cost = this.#costOf(offers.length, length);
      const tokens = offers.map(({ chances }) => 1 + sumOf(chances.slice(0, length)));
      const gain = sumOf(tokens) / offers.length / cost;
      const fewest = delaysOthers ? 1 : Math.min(...tokens);
      if (gain > best.gain && cost <= fewest * MAX_SLOWDOWN) best = { length, gain };
      if (offers.every(({ chances }) => chances.length <= length)) break;
    }
    return best.length;
  }

  /** Records the duration of a round whose drafts had this length, which may be 0. */
  took(streams: number, length: number, ms: number): void {
    const costs: Costs = this.#costs.get(streams) ?? { plainMs: [], drafted: new Map() };
    this.#costs.set(streams, costs);
    this.#round += 1;
    for (const [old, { round }] of costs.drafted) if (this.#round - round > FORGET_AFTER_ROUNDS) costs.drafted.delete(old);
    if (length === 0) costs.plainMs = [...costs.plainMs, ms].slice(-RECENT_SAMPLES);
    const plainMs = Math.min(...costs.plainMs);
    if (length === 0 || plainMs === 0 || plainMs === Infinity) return;
    const ratios = [...(costs.drafted.get(length)?.ratios ?? []), ms / plainMs].slice(-RECENT_SAMPLES);
    costs.drafted.set(length, { ratios, round: this.#round });
  }

  /** The duration of a round as a multiple of one without drafts. Until it has been measured twice, it is guessed from other lengths. */
  #costOf(streams: number, length: number): number {
    const drafted = [...(this.#costs.get(streams)?.drafted ?? [])].filter(([, { ratios }]) => ratios.length > 1);
    const known = drafted.map(([each, { ratios }]) => ({ rows: each + 1, cost: Math.max(1, Math.min(...ratios)) }));
    known.sort((a, b) => a.rows - b.rows);
    const rows = length + 1;
    const below = known.findLast((each) => each.rows <= rows) ?? { rows: 1, cost: 1 };
    const above = known.find((each) => each.rows > rows);
    if (above !== undefined) return below.cost + ((above.cost - below.cost) * (rows - below.rows)) / (above.rows - below.rows);
    // Guesses beyond the measurements are low, so that the length is tried. One token shows most cheaply whether rows cost anything.
    if (below.rows === 1) return length === 1 ? 1 : Math.sqrt(rows);
    // Assume that the cost grows as a power of the rows. A measurement of only two rows overstates the exponent.
    const exponent = Math.min(Math.log(below.cost) / Math.log(below.rows), below.rows === 2 ? 0.5 : 1);
    return below.cost * (rows / below.rows) ** exponent;
  }
}

export function sumOf(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0);
}
