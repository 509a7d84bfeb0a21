import { type Llama, LlamaGrammar, LlamaGrammarEvaluationState, type LlamaModel, type Token } from 'node-llama-cpp';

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
  return (text) => {
    let grammar = compiled.get(text);
    if (grammar === undefined) {
      grammar = new LlamaGrammar(llama, { grammar: text });
      const [oldest] = compiled.keys();
      if (compiled.size >= KEPT && oldest !== undefined) compiled.delete(oldest);
      compiled.set(text, grammar);
    }
    const state = new LlamaGrammarEvaluationState({ model, grammar });
    return {
      state,
      accept: (token) => acceptToken(llama, state, token as Token),
      allows: (token) => allowsToken(llama, state, token as Token),
    };
  };
}

const KEPT = 32;

/** Private bindings of node-llama-cpp that advance a grammar. They are needed to resume a constrained completion on another device. */
interface Inside {
  readonly _bindings?: {
    readonly AddonSampler?: {
      canBeNextTokenForGrammarEvaluationState?(state: unknown, token: number): boolean;
      acceptGrammarEvaluationStateToken?(state: unknown, token: number): void;
    };
  };
}

function allowsToken(llama: Llama, state: LlamaGrammarEvaluationState, token: Token): boolean {
  const inside = (state as unknown as { _state: unknown })._state;
  return (llama as unknown as Inside)._bindings?.AddonSampler?.canBeNextTokenForGrammarEvaluationState?.(inside, token) === true;
}

function acceptToken(llama: Llama, state: LlamaGrammarEvaluationState, token: Token): void {
  const sampler = (llama as unknown as Inside)._bindings?.AddonSampler;
  const inside = (state as unknown as { _state: unknown })._state;
  // The engine aborts the process if it is made to accept a token that the grammar forbids.
  if (sampler === undefined || !allowsToken(llama, state, token)) throw new Error('the completion so far does not match this grammar');
  sampler.acceptGrammarEvaluationStateToken?.(inside, token);
}
