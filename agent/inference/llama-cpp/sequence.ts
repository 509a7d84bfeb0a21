import type { Token } from 'node-llama-cpp';

import type { Distribution } from '../token-sampler.ts';

/**
 * What generations, audits and scoring need from a model's context. addon-sequence.ts implements it on node-llama-cpp, and
 * ../stages/child/stage-sequence.ts on the stages of a split model. Both give the same results.
 */

/** A completion's position in its grammar. The state is valid only in the engine that compiled the grammar. */
export interface GrammarState {
  /** Advances by a token that was chosen elsewhere. @throws Error if the grammar does not allow the token */
  accept(token: number): void;
  /** Whether the grammar allows this token next. */
  allows(token: number): boolean;
  /** Another state at the start of the same grammar. */
  fresh(): GrammarState;
}

/** The settings of llama.cpp's samplers, which apply in this order. The functions are called for each token. */
export interface SamplerSettings {
  readonly biases?: () => ReadonlyMap<number, number>;
  readonly repetition?: {
    readonly penalty: number;
    readonly frequencyPenalty?: number;
    readonly presencePenalty?: number;
    /** The tokens that are penalised. */
    readonly tokens: () => readonly number[];
  };
  /** 0 sorts all tokens by probability. Null leaves them in the order of their ids. */
  readonly topK: number | null;
  readonly topP: number;
  readonly minP: number;
  /** 0 takes the likeliest token, without the three filters. */
  readonly temperature: number;
  readonly seed?: number;
  /**
   * Limits a distribution to its `top` likeliest tokens and to `tokens`, which is far cheaper than reading all of it. Of the other
   * settings, only `repetition` then applies.
   */
  readonly excerpt?: { readonly top: number; readonly tokens: readonly number[] };
  /** Each draw first calls `onRead` with that excerpt of its row, for the drawn token, among the tokens that the grammar allowed. */
  readonly report?: Pick<SamplerSettings, 'repetition'> & { readonly top: number; readonly onRead: (excerpt: Distribution) => void };
}

/** node-llama-cpp's minimal length of the penalty window. */
export const PENALTY_WINDOW = 64;

/** Settings that leave the distribution unchanged. */
export const UNFILTERED: SamplerSettings = { temperature: 1, topK: 0, topP: 1, minP: 0 };

/** A token to compute, and what to read from the logits after it, if anything. */
export interface Row {
  readonly token: Token;
  readonly read?: { readonly result: 'token' | 'distribution'; readonly sampler: SamplerSettings };
}

export interface Prediction {
  readonly token?: Token | undefined;
  /** In descending order. */
  readonly distribution?: Distribution | undefined;
}

/**
 * Guessed tokens that are computed in the batch of the token before them. The results are read row by row, as long as the guesses are
 * accepted; the others are then removed from the sequence. Not for a recurrent sequence.
 */
export interface Draft<Result> {
  readonly tokens: readonly Token[];
  /** Gets the result of the row before `tokens[index]`, and returns whether that token stays. It is called before the next row is read. */
  accepts(result: Result, index: number): boolean;
}

export const NO_DRAFT: Draft<unknown> = { tokens: [], accepts: () => false };

/** The indexes of the rows whose logits a step needs: that of the last of `previous`, and those of the draft. */
export function outputsOf(previous: readonly Token[], { tokens }: Pick<Draft<unknown>, 'tokens'>): number[] {
  return Array.from({ length: tokens.length + 1 }, (_, n) => previous.length - 1 + n);
}

/** One sampler that draws token after token, and advances its grammar. */
export interface SamplerRun {
  /**
   * Computes `previous`, which after the first call is the last drawn token, and draws the token after it and the accepted part of
   * the draft. Null if there is none.
   *
   * @param seedAfter restarts the random numbers for the draw after that many draft tokens
   */
  next(previous: readonly Token[], seedAfter: (accepted: number) => number, draft?: Draft<Token>): Promise<Token | null>;
  /** Releases the sampler. Others may then continue the sequence, and a later `next` starts a new one. */
  end(): Promise<void>;
}

/** A copy of a sequence's tokens and cache outside the engine. */
export interface SavedState {
  readonly tokens: readonly Token[];
  /** An estimate until it is written. */
  readonly bytes: number;
  /** The part of `bytes` that is on a disk. */
  readonly diskBytes: number;
  /** The parts of `bytes` that are in the process's own memory. Several states may share one. */
  readonly buffers: readonly { readonly size: number }[];
  /** Resolves with false if the copy has failed. */
  readonly written: Promise<boolean>;
  /** Frees the memory, once no sequence is restoring it. */
  dispose(): void;
}

/** Copies a sequence's state out of the engine, and into any sequence of the same context. */
export interface Saving {
  /** The estimated size of the present state. */
  bytes(): number;
  /** Starts the copy. The sequence may be truncated or restored at once, because that runs after the copy. */
  save(): SavedState;
  /** Replaces the sequence's state. If that fails, the sequence is empty, and the result is false. */
  restore(state: SavedState): Promise<boolean>;
}

/** Copies a prefix from another sequence of the same context, which may be in use. It needs no further memory. */
export interface Copying {
  /** A copy takes about as long as reading this many tokens. */
  readonly minTokens: number;
  /** How many of the first `length` tokens a copy of this sequence would have at least. */
  reachable(length: number): number;
  /**
   * Replaces the state by as much of `prefix` as `source` can give, and may compute one further token of it. `source` may be changed at
   * once, because that runs after the copy. Resolves with the number of copied tokens, or with 0 if a copy would gain nothing.
   */
  copyFrom(source: Copying, prefix: readonly Token[]): Promise<number>;
}

/** The tokens of one conversation and their cache. Only one call may be pending at a time. */
export interface Sequence {
  readonly tokens: readonly Token[];
  readonly length: number;
  /** Whether removing one token may cost reading many again, because the model has recurrent layers. */
  readonly isRecurrent: boolean;
  /** Whether the cache needs a checkpoint to return to an earlier token. */
  readonly hasCheckpoints: boolean;
  /** Both are absent for a split model, whose cache is on several machines. */
  readonly saving?: Saving;
  readonly copying?: Copying;
  /**
   * Lets the sequence return to its present length, until newer checkpoints replace this one. A checkpoint after a user's message is kept
   * longer.
   */
  checkpoint(followsUser: boolean): Promise<void>;
  /**
   * Keeps exactly the first `length` tokens, and reads them again if the cache cannot return to there. @throws the reason of `cancelled`
   */
  truncate(length: number, cancelled?: AbortSignal): Promise<void>;
  /** Keeps at most the first `length` tokens, and computes nothing. */
  truncateTo(length: number): Promise<void>;
  /** Appends tokens whose logits are not needed. It may resolve before they are computed. */
  append(tokens: readonly Token[]): Promise<void>;
  /** Appends the rows' tokens in one batch. The result has an entry at the index of each row with `read`. */
  predict(rows: readonly Row[]): Promise<(Prediction | undefined)[]>;
  startRun(sampler: SamplerSettings, grammar: GrammarState | undefined): SamplerRun;
  dispose(): Promise<void>;
}

export function commonLength(a: readonly number[], b: readonly number[]): number {
  const max = Math.min(a.length, b.length);
  for (let i = 0; i < max; i++) if (a[i] !== b[i]) return i;
  return max;
}
