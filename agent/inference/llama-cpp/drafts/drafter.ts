import type { Token } from 'node-llama-cpp';

import type { ModelText } from '../loaded-model.ts';
import type { GrammarState } from '../sequence.ts';
import { MAX_DRAFT, type DraftOffer, sumOf } from './draft-planner.ts';
import { ForcedText } from './forced-text.ts';
import { PromptLookup } from './prompt-lookup.ts';

/** A first guess of an acceptance rate counts as this many tokens. */
const PRIOR_TOKENS = 4;
/** With each further token, earlier ones count this much less. */
const DECAY = 0.97;

/** The recent share of right predictions. */
class Acceptance {
  rate: number;
  #weight = PRIOR_TOKENS;

  constructor(guess: number) {
    this.rate = guess;
  }

  add(wasRight: boolean): void {
    this.#weight = this.#weight * DECAY + 1;
    this.rate += (Number(wasRight) - this.rate) / this.#weight;
  }
}

export interface DrafterOptions {
  readonly loaded: Pick<ModelText, 'model' | 'bytesOf'>;
  readonly prompt: readonly Token[];
  /** The completion so far, if it is resumed. */
  readonly before: readonly Token[];
  readonly grammar: GrammarState | undefined;
}

export interface Proposal extends Pick<DraftOffer, 'chances'> {
  readonly tokens: readonly Token[];
}

/**
 * Proposes the next tokens of one completion, by lookup or from its grammar. It compares both predictions with every token, verified in a
 * draft or not, so it knows their acceptance without spending rows on them.
 */
export class Drafter {
  readonly #options: DrafterOptions;
  /** Created for the first proposal, so that a long prompt or a large grammar does not delay the first token. */
  #sources: { readonly lookup: PromptLookup; readonly forced: ForcedText | undefined } | undefined;
  readonly #early: Token[];
  /**
   * The acceptance rates after matches of 2 to 3, 4 to 7, 8 to 15, and more tokens. The guesses lie between the rates in prose and those in
   * edited texts.
   */
  readonly #ofMatches = [0.4, 0.75, 0.9, 0.97].map((guess) => new Acceptance(guess));
  readonly #ofForced = new Acceptance(0.9);
  /** The remaining tokens of the text that the grammar last required, for as long as the completion follows them. */
  #forced: Token[] = [];

  constructor(options: DrafterOptions) {
    this.#options = options;
    this.#early = [...options.before];
  }

  /** The more promising of the two predictions, with at most `max` tokens. */
  propose(max: number): Proposal {
    const { lookup, forced } = (this.#sources ??= this.#open());
    const count = Math.min(max, MAX_DRAFT);
    this.#forced = forced?.predict() ?? [];
    const copied = proposalOf(lookup.predict(count), (n) => this.#ofMatch(lookup.matched + n));
    const required = proposalOf(this.#forced.slice(0, count), () => this.#ofForced);
    // The model may join the end of the forced text with what follows it, so the last of several tokens is not certain.
    const certain = required.tokens.length > 1 ? required.tokens.slice(0, -1) : required.tokens;
    const contradicts = certain.some((token, n) => token !== copied.tokens[n]);
    return contradicts || sumOf(required.chances) > sumOf(copied.chances) ? required : copied;
  }

  /** Takes each token of the completion. */
  push(token: Token): void {
    if (this.#sources === undefined) return void this.#early.push(token);
    const { lookup, forced } = this.#sources;
    if (lookup.matched > 0) this.#ofMatch(lookup.matched)?.add(lookup.predict(1)[0] === token);
    const expected = this.#forced.shift();
    if (expected !== undefined) this.#ofForced.add(expected === token);
    if (expected !== token) this.#forced = [];
    lookup.push(token);
    forced?.push(token);
  }

  #open(): { readonly lookup: PromptLookup; readonly forced: ForcedText | undefined } {
    const { loaded, prompt, grammar } = this.#options;
    const forced = grammar && new ForcedText(loaded, grammar);
    for (const token of this.#early) forced?.push(token);
    return { lookup: new PromptLookup([...prompt, ...this.#early]), forced };
  }

  #ofMatch(length: number): Acceptance | undefined {
    return this.#ofMatches[Math.min(Math.floor(Math.log2(length)), this.#ofMatches.length) - 1];
  }
}

function proposalOf(tokens: readonly Token[], acceptanceAt: (index: number) => Acceptance | undefined): Proposal {
  let chance = 1;
  return { tokens, chances: tokens.map((_, index) => (chance *= acceptanceAt(index)?.rate ?? 0)) };
}
