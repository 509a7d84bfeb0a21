import type { Token } from 'node-llama-cpp';

import { excerptOf } from '../../llama-cpp/likelihood.ts';
import { type GrammarState, PENALTY_WINDOW, type SamplerSettings, UNFILTERED } from '../../llama-cpp/sequence.ts';
import type { Distribution } from '../../token-sampler.ts';
import { type Candidates, koffi, type Libllama, type NativeArray, nativeArray, type Pointer } from './libllama.ts';

/** A `llama_token_data` is an id, a logit and a probability, of 4 bytes each. */
const FIELDS = 3;
const ENTRY_BYTES = 12;

interface NativeGrammar extends GrammarState {
  readonly sampler: Pointer;
}

/** A seeded sequence of random numbers. */
export interface Draws {
  readonly sampler: Pointer;
  free(): void;
}

/**
 * Samples from logits with llama.cpp's samplers, applied as node-llama-cpp's add-on does (`AddonSampler.cpp`). A whole model can therefore
 * audit a split one, and continue its completions.
 */
export class NativeSampler {
  readonly #lib: Libllama;
  readonly #vocabulary: Pointer;
  readonly #size: number;
  readonly #all: NativeArray<Int32Array>;
  readonly #one = nativeArray(Int32Array, FIELDS);
  readonly #grammars: FinalizationRegistry<Pointer>;

  constructor(lib: Libllama, vocabulary: Pointer) {
    this.#lib = lib;
    this.#vocabulary = vocabulary;
    this.#size = lib.vocabularySize(vocabulary);
    this.#all = nativeArray(Int32Array, FIELDS * this.#size);
    this.#grammars = new FinalizationRegistry((sampler) => lib.freeSampler(sampler));
  }

  /** @throws Error if the GBNF text is invalid */
  grammar(text: string): GrammarState {
    const lib = this.#lib;
    const sampler = lib.grammar(this.#vocabulary, text, 'root');
    if (sampler === null) throw new Error('Failed to parse grammar');
    const logit = new Float32Array(this.#one.view.buffer, 4, 1);
    const allows = (token: number): boolean => {
      if (token < 0 || token >= this.#size) return false;
      this.#one.view[0] = token;
      logit[0] = 1;
      lib.applySampler(sampler, { data: this.#one.address, size: 1, selected: -1, sorted: false });
      return logit[0] !== -Infinity;
    };
    const accept = (token: number): void => {
      // The engine aborts the process if it is made to accept a token that the grammar forbids.
      if (!allows(token)) throw new Error('the completion does not match its grammar');
      lib.acceptToken(sampler, token);
    };
    const grammar: NativeGrammar = { sampler, allows, accept, fresh: () => this.grammar(text) };
    this.#grammars.register(grammar, sampler);
    return grammar;
  }

  draws(seed = 0): Draws {
    const sampler = this.#lib.draw(seed);
    return { sampler, free: () => this.#lib.freeSampler(sampler) };
  }

  /** Draws a token and advances the grammar. The grammar is applied to all tokens only if it rejects the first draw. */
  token(logits: Float32Array, settings: SamplerSettings, draws: Draws, grammar?: GrammarState): Token | null {
    let token = this.#draw(this.#filtered(logits, settings, undefined), settings, draws);
    if (token !== null && grammar?.allows(token) === false) token = this.#draw(this.#filtered(logits, settings, grammar), settings, draws);
    if (token === null) return null;
    const { report } = settings;
    report?.onRead(this.#excerpt(logits, report, { top: report.top, tokens: [token] }, grammar));
    if (!this.#lib.isEndToken(this.#vocabulary, token)) grammar?.accept(token);
    return token;
  }

  /** The probabilities of the tokens that pass the filters, in descending order. They are summed as 32-bit floats, as in the add-on. */
  distribution(logits: Float32Array, settings: SamplerSettings): Distribution {
    if (settings.excerpt !== undefined) return this.#excerpt(logits, settings, settings.excerpt, undefined);
    const { data, size } = this.#filtered(logits, { ...settings, topK: settings.topK ?? 0 }, undefined);
    const memory = koffi.view(data, size * ENTRY_BYTES);
    const ids = new Int32Array(memory);
    const values = new Float32Array(memory);
    const top = values[1] ?? 0;
    const weights = new Float32Array(size);
    let sum = 0;
    for (let i = 0; i < size; i++) {
      weights[i] = Math.exp(Math.fround((values[FIELDS * i + 1] ?? 0) - top));
      sum = Math.fround(sum + (weights[i] ?? 0));
    }
    if (!(sum > 0)) throw new Error('the model gave no distribution');
    const distribution = new Map<number, number>();
    for (let i = 0; i < size; i++) distribution.set(ids[FIELDS * i] ?? 0, Math.fround((weights[i] ?? 0) / sum));
    return distribution;
  }

  #excerpt(
    logits: Float32Array,
    { repetition }: Pick<SamplerSettings, 'repetition'>,
    { top, tokens }: NonNullable<SamplerSettings['excerpt']>,
    grammar: GrammarState | undefined,
  ): Distribution {
    // At this temperature the candidates stay in the order of their ids.
    const candidates = this.#filtered(logits, { ...UNFILTERED, temperature: 0, ...(repetition && { repetition }) }, grammar);
    const values = new Float32Array(this.#all.view.buffer);
    const logitAt = (index: number): number => values[FIELDS * index + 1] ?? -Infinity;
    let highest = -Infinity;
    for (let token = 0; token < this.#size; token++) highest = Math.max(highest, logitAt(token));
    let total = 0;
    for (let token = 0; token < this.#size; token++)
      total = Math.fround(total + Math.fround(Math.exp(Math.fround(logitAt(token) - highest))));
    const found = new Map(tokens.map((token) => [token, logitAt(token)]));
    this.#applyOnce(this.#lib.topK(Math.max(1, top)), candidates);
    for (let index = 0; index < candidates.size; index++) found.set(this.#all.view[FIELDS * index] ?? 0, logitAt(index));
    return excerptOf(found, total);
  }

  #filtered(logits: Float32Array, settings: SamplerSettings, grammar: GrammarState | undefined): Candidates {
    const { biases, repetition, temperature, topK, topP, minP } = settings;
    const lib = this.#lib;
    const ids = this.#all.view;
    const values = new Float32Array(ids.buffer);
    for (let token = 0, at = 0; token < logits.length; token++, at += FIELDS) {
      ids[at] = token;
      values[at + 1] = logits[token] ?? 0;
      values[at + 2] = 0;
    }
    for (const [token, bias] of biases?.() ?? []) values[FIELDS * token + 1] = (logits[token] ?? 0) + Math.fround(bias);
    const candidates = { data: this.#all.address, size: this.#size, selected: -1, sorted: false };
    // The cast is safe, because the state came from the method `grammar` of this class.
    if (grammar !== undefined) lib.applySampler((grammar as NativeGrammar).sampler, candidates);
    if (repetition !== undefined) {
      const { penalty, frequencyPenalty = 0, presencePenalty = 0 } = repetition;
      const tokens = repetition.tokens();
      const sampler = lib.penalties(this.#size, Math.max(PENALTY_WINDOW, tokens.length), penalty, frequencyPenalty, presencePenalty);
      for (const token of tokens) lib.acceptToken(sampler, token);
      this.#applyOnce(sampler, candidates);
    }
    if (temperature <= 0) return candidates;
    if (topK !== null) this.#applyOnce(lib.topK(topK > 0 ? Math.min(topK, this.#size) : this.#size), candidates);
    if (topP < 1) this.#applyOnce(lib.topP(topP, 1), candidates);
    if (minP > 0) this.#applyOnce(lib.minP(minP, 1), candidates);
    this.#applyOnce(lib.temperature(temperature), candidates);
    return candidates;
  }

  #draw(candidates: Candidates, { temperature }: SamplerSettings, draws: Draws): Token | null {
    if (temperature <= 0) this.#applyOnce(this.#lib.greedy(), candidates);
    else this.#lib.applySampler(draws.sampler, candidates);
    const { data, size, selected } = candidates;
    return selected >= 0 && selected < size ? (koffi.decode(data, selected * ENTRY_BYTES, 'int32_t') as Token) : null;
  }

  #applyOnce(sampler: Pointer, candidates: Candidates): void {
    this.#lib.applySampler(sampler, candidates);
    this.#lib.freeSampler(sampler);
  }
}
