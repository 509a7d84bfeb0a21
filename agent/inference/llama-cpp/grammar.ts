import { type Llama, LlamaGrammar, LlamaGrammarEvaluationState, type LlamaModel } from 'node-llama-cpp';

import { evictOldest } from '#runtime/evict-oldest.ts';

import { addonGrammarOf, bindingsOf } from './addon.ts';
import type { GrammarState } from './sequence.ts';

interface LibraryGrammar extends GrammarState {
  readonly state: LlamaGrammarEvaluationState;
}

/** The state for the library's sampler, which advances it with each sampled token. @param grammar from `createGrammars` */
export function engineStateOf(grammar: GrammarState): LlamaGrammarEvaluationState {
  return (grammar as LibraryGrammar).state;
}

/**
 * Returns a compiler for GBNF grammars. It caches them by text, because many requests use the same schema.
 *
 * @throws Error from the compiler if a grammar is invalid
 */
export function createGrammars(llama: Llama, model: LlamaModel): (text: string) => LibraryGrammar {
  const compiled = new Map<string, LlamaGrammar>();
  return function start(text) {
    let grammar = compiled.get(text);
    if (grammar === undefined) {
      grammar = new LlamaGrammar(llama, { grammar: text });
      compiled.set(text, grammar);
      evictOldest(compiled, MAX_CACHED_GRAMMARS);
    }
    const state = new LlamaGrammarEvaluationState({ model, grammar });
    return {
      state,
      accept: (token) => acceptToken(llama, state, token),
      allows: (token) => allowsToken(llama, state, token),
      fresh: () => start(text),
    };
  };
}

const MAX_CACHED_GRAMMARS = 32;

function allowsToken(llama: Llama, state: LlamaGrammarEvaluationState, token: number): boolean {
  return bindingsOf(llama).AddonSampler.canBeNextTokenForGrammarEvaluationState(addonGrammarOf(state), token);
}

function acceptToken(llama: Llama, state: LlamaGrammarEvaluationState, token: number): void {
  // The engine aborts the process if it is made to accept a token that the grammar forbids.
  if (!allowsToken(llama, state, token)) throw new Error('the completion so far does not match this grammar');
  bindingsOf(llama).AddonSampler.acceptGrammarEvaluationStateToken(addonGrammarOf(state), token);
}
