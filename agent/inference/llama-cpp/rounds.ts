import type { Host } from '#runtime/actor/host.ts';

import type { RowOrder } from './batch-order.ts';
import type { Evaluating } from './evaluating.ts';
import { RowCosts } from './row-costs.ts';

/** A cancellation waits for no more than this. */
const LONGEST_PIECE = 256;
/** Of so many rounds with others who cannot wait, one is for all. */
const SHARE = 16;
/** By so much a round may be slower for the sake of some of those in it, every time. */
const BARELY = 1.25;
/** Rows are dear where a round of several streams takes so many times as long as that of one. */
const DEAR = 2;
/** A shorter piece costs the streams less when it goes along with them. */
const WORTH_A_ROUND = 32;

export interface RoundsOptions {
  readonly host: Pick<Host, 'clock' | 'scheduler'>;
  readonly evaluating: Evaluating;
  /** Rows of the engine's batch. */
  readonly size: number;
  /** Streams that there may be at the same time. */
  readonly sequences: number;
  readonly order: RowOrder;
}

interface Turn {
  readonly rows: number;
  readonly alone: boolean;
  readonly canWait: boolean;
  readonly isFirst: boolean;
  /** Never rejects. */
  readonly begin: () => Promise<void>;
}

/** The rounds as one generation sees them. */
export type Turns = Pick<Rounds, 'piecesOf' | 'piecesBeforeAnswer' | 'take' | 'takeFirst'>;

/**
 * Decides what the engine computes together. Work waits for a round; a round is one batch of the engine, and the next one begins when
 * everybody has the result of this one and has had the time to ask for more. So all streams stay in step, and each batch has a row of each:
 * left to itself the engine begins as soon as one of them has asked again, and computes the others in a batch of their own after it.
 *
 * Single tokens come first, so that a long prompt never holds up the streams, then as many pieces of prompts as there is room for, first come,
 * first served.
 *
 * Whoever wants to see another result than that of its first row, as an audit does, gets every other round for itself; so does whoever wants the
 * same bytes whatever the others do. llama.cpp puts results
 * of rows that it computed in another order back into theirs when the first of them is read (`llama_context::output_reorder`), and the library
 * reads those of different sequences in several threads at once, without a lock: they came to see each other's results. Those of one sequence,
 * and of the first row of each of several, are computed in the order in which they stand, so that nothing is left to put back.
 *
 * The first token of an answer goes before the next ones of the others, every other time at most, where both rounds take barely longer than one for
 * all: on a processor one stream is done in a quarter of the time that four take, and who asks now and then would wait longest for the first word.
 * On GPUs it goes along with them, as a round for a few takes nearly as long as one for all.
 *
 * Who can wait goes along with the others where that barely costs them anything, as on GPUs, and else in few of their rounds: on a processor four
 * streams take four times as long as one.
 */
export class Rounds {
  readonly #options: RoundsOptions;
  readonly #costs = new RowCosts();
  #waiting: Turn[] = [];
  #running = false;
  #wasAlone = false;
  #wasFirst = false;
  #passedBy = 0;

  constructor(options: RoundsOptions) {
    this.#options = options;
  }

  /** Tokens of a prompt as they are computed at once: there is always room for a piece beside all streams. */
  piecesOf<T>(tokens: readonly T[]): (readonly T[])[] {
    const { size, sequences } = this.#options;
    const most = Math.max(1, Math.min(LONGEST_PIECE, size - sequences));
    return Array.from({ length: Math.ceil(tokens.length / most) }, (_, n) => tokens.slice(n * most, (n + 1) * most));
  }

  /**
   * The same for a prompt that an answer follows, so that the result of the last piece is read. That takes a round alone: of a short piece the
   * last token is one by itself where others are at work, and both go along with them. Not where each row takes its time, as on a processor: there
   * that saves the others little, and the first word would wait for two of their rounds. Unless another prompt waits too: those that
   * come together are read together, else each would begin a round after the one before.
   */
  piecesBeforeAnswer<T>(tokens: readonly T[]): (readonly T[])[] {
    const pieces = this.piecesOf(tokens);
    const last = pieces.at(-1) ?? [];
    const isIdle = !this.#running && this.#waiting.length === 0;
    const rowsAreDear = this.#costs.dearest > DEAR * this.#costs.of(1) && this.#costs.of(1) > 0;
    const isOnlyPrompt = this.#waiting.every(({ rows, canWait }) => rows === 1 || canWait);
    if (isIdle || (rowsAreDear && isOnlyPrompt) || last.length === 1 || last.length >= WORTH_A_ROUND) return pieces;
    return [...pieces.slice(0, -1), last.slice(0, -1), last.slice(-1)];
  }

  /**
   * Begins work in the next round that has room for it.
   *
   * @param rows tokens that it computes
   * @param alone it reads another result than that of its first row, or is to add up as if nobody else were there
   */
  take<T>(rows: number, work: () => Promise<T>, alone = false): Promise<T> {
    return this.#take({ rows, alone, canWait: false, isFirst: false }, work);
  }

  /** The same for the first token of an answer, whose prompt is read but for its last token. */
  takeFirst<T>(work: () => Promise<T>): Promise<T> {
    return this.#take({ rows: 1, alone: false, canWait: false, isFirst: true }, work);
  }

  /** For work that can wait. */
  get later(): Turns {
    const take = <T>(rows: number, work: () => Promise<T>, alone = false): Promise<T> =>
      this.#take({ rows, alone, canWait: true, isFirst: false }, work);
    return {
      piecesOf: (tokens) => this.piecesOf(tokens),
      piecesBeforeAnswer: (tokens) => this.piecesBeforeAnswer(tokens),
      take,
      takeFirst: (work) => take(1, work),
    };
  }

  #take<T>(turn: Omit<Turn, 'begin'>, work: () => Promise<T>): Promise<T> {
    const { promise, resolve, reject } = Promise.withResolvers<T>();
    this.#waiting.push({ ...turn, begin: () => work().then(resolve, reject) });
    this.#startNext();
    return this.#options.evaluating.during(promise);
  }

  #startNext(): void {
    if (this.#running || this.#waiting.length === 0) return;
    this.#running = true;
    // After the turn of the loop: whoever got a result just now is about to ask again.
    this.#options.host.scheduler.yieldThen(() => {
      void this.#run(this.#next()).then(() => {
        this.#running = false;
        this.#startNext();
      });
    });
  }

  async #run(turns: readonly Turn[]): Promise<void> {
    const { host, order } = this.#options;
    const onlyStreams = turns.every(({ rows }) => rows === 1);
    order.apart = onlyStreams && this.#costs.isApartBetter(turns.length);
    const from = host.clock.now();
    await Promise.all(turns.map(({ begin }) => begin()));
    if (onlyStreams) this.#costs.took(turns.length, order.apart, host.clock.now() - from);
  }

  #next(): Turn[] {
    const beginning = this.#beginning();
    this.#wasFirst = beginning.length > 0;
    const turns = this.#wasFirst ? beginning : this.#inTurn();
    this.#waiting = this.#waiting.filter((turn) => !turns.includes(turn));
    return turns;
  }

  /** First tokens that go before the others now. A prompt that waits counts as a stream: what it costs depends on its length. */
  #beginning(): Turn[] {
    const pressing = this.#waiting.filter(({ canWait }) => !canWait);
    const first = pressing.filter(({ isFirst }) => isFirst);
    const others = pressing.length - first.length;
    if (this.#wasFirst || first.length === 0 || others === 0) return [];
    const apart = this.#costs.of(first.length) + this.#costs.of(others);
    return apart < this.#costs.of(pressing.length) * BARELY ? first : [];
  }

  /** Whoever has to be alone, by turns with the others. */
  #inTurn(): Turn[] {
    const asking = this.#asking();
    const alone = asking.find((turn) => turn.alone);
    const together = this.#together(asking);
    this.#wasAlone = alone !== undefined && (!this.#wasAlone || together.length === 0);
    return alone !== undefined && this.#wasAlone ? [alone] : together;
  }

  /** Whose turn it may be. */
  #asking(): readonly Turn[] {
    const all = this.#waiting;
    const first = all.filter(({ canWait }) => !canWait);
    if (first.length === 0 || first.length === all.length) return all;
    const onlyStreams = all.every(({ rows }) => rows === 1);
    const together = onlyStreams && this.#costs.of(all.length) <= this.#costs.of(first.length) * BARELY;
    this.#passedBy = together ? 0 : (this.#passedBy + 1) % SHARE;
    return this.#passedBy === 0 ? all : first;
  }

  /** All streams, and of the prompts those for which there is room. */
  #together(asking: readonly Turn[]): Turn[] {
    let left = this.#options.size;
    const streamsFirst = asking.filter((turn) => !turn.alone).sort((a, b) => Math.min(a.rows, 2) - Math.min(b.rows, 2));
    return streamsFirst.filter(({ rows }) => {
      const fits = rows <= left;
      if (fits) left -= rows;
      return fits;
    });
  }
}
