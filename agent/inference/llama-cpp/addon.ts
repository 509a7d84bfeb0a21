import type { Llama, LlamaContext, LlamaGrammarEvaluationState, LlamaModel, Token } from 'node-llama-cpp';

/**
 * The native add-on of node-llama-cpp (`llama/addon/` in its package), which the library keeps in private fields. The library's version is
 * pinned, and tests/integration/inference/addon-sequence.test.ts compares the results with those of its public API.
 */

/**
 * The native context has no lock, and its asynchronous calls run on libuv's pool. Only the sampling of several rows of one batch may
 * overlap.
 */
export interface AddonContext {
  setThreads(threads: number): void;
  initBatch(rows: number): void;
  /** @param outputs the indexes in `tokens` whose logits are kept. Returns their rows in the batch. */
  addToBatch(sequence: number, position: number, tokens: Uint32Array, outputs: Uint32Array): Uint32Array;
  decodeBatch(): Promise<void>;
  /** Resolves with -1 if no token is left to draw. */
  sampleToken(row: number, sampler: AddonSampler): Promise<Token | -1>;
  /** Also gives the tokens that passed the filters, each followed by its probability, in descending order. */
  sampleToken(row: number, sampler: AddonSampler, withProbabilities: true): Promise<[Token | -1, number[] | undefined]>;
  /**
   * Also gives some of the tokens that passed the filters, each followed by its logit, and the sum of `exp(logit - highest)` over all of
   * them. A `top` above 0 sorts all that passed.
   */
  sampleToken(
    row: number,
    sampler: AddonSampler,
    withProbabilities: false,
    withConfidence: false,
    logits: [tokens: readonly number[], highest: false, lowest: false, drawn: false, top: number],
    withTotal: boolean,
  ): Promise<[Token | -1, unknown, unknown, logits?: number[], total?: number]>;
  /** The pooled output of sequence 0, which has this many tokens. */
  getEmbedding(tokens: number): Float64Array;
  getSequenceKvCacheMinPosition(sequence: number): number;
  getSequenceKvCacheMaxPosition(sequence: number): number;
  /** @param to -1 for the end. Returns false if the cache cannot be cut there. */
  removeTokenCellsFromSequence(sequence: number, from: number, to: number): boolean;
  restoreCheckpoint(checkpoint: AddonCheckpoint, lastPosition: number, sequence: number): Promise<boolean>;
  /** Resolves with the size of the file, which also lists `tokens`. */
  saveSequenceStateToFile(path: string, sequence: number, tokens: Uint32Array): Promise<number>;
  loadSequenceStateFromFile(path: string, sequence: number, maxTokens: number): Promise<Uint32Array>;
  /** llama.cpp copies the KV cache's data, for the whole context, only at the start of the next batch. */
  copySequenceStateFromOtherSequence(target: number, source: number): Promise<number>;
  /** Empties the sequence's cache. */
  disposeSequence(sequence: number): void;
}

/** A native sampler holds 12 bytes per token of the vocabulary until it is garbage collected. */
export interface AddonSampler {
  /** An absent key turns its sampler off. The random numbers restart only if `seed` differs from the last one. */
  applyConfig(config: object): void;
  dispose(): void;
}

/** A sequence's recurrent state or sliding window. */
export interface AddonCheckpoint {
  /** The position of its last token. */
  readonly maxPos: number;
  /** In bytes. */
  readonly size: number;
  init(context: AddonContext, sequence: number): Promise<void>;
  dispose(): void;
}

interface Bindings {
  readonly AddonSampler: {
    new (model: unknown): AddonSampler;
    canBeNextTokenForGrammarEvaluationState(state: unknown, token: number): boolean;
    acceptGrammarEvaluationStateToken(state: unknown, token: number): void;
  };
  readonly AddonContextSequenceCheckpoint: new () => AddonCheckpoint;
}

export function bindingsOf(llama: Llama): Bindings {
  return Reflect.get(llama, '_bindings') as Bindings;
}

export function addonContextOf(context: LlamaContext): AddonContext {
  return Reflect.get(context, '_ctx') as AddonContext;
}

export function addonGrammarOf(state: LlamaGrammarEvaluationState): unknown {
  return Reflect.get(state, '_state');
}

export function newSampler(model: LlamaModel): AddonSampler {
  return new (bindingsOf(model.llama).AddonSampler)(Reflect.get(model, '_model'));
}
