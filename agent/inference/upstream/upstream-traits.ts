import type { ServerModelKind } from '#contract/inference/model-kind.ts';
import type { EffortLevel } from '#contract/inference/reasoning-effort.ts';

import type { ServerTemplate } from '../chat/template-traits.ts';
import type { ServerKind } from './server-kinds.ts';

/** What an upstream reveals about one of its models. */
export interface UpstreamTraits {
  readonly kind: ServerKind;
  /** In tokens. Undefined if the server does not report it. */
  readonly contextSize: number | undefined;
  /** The tokens of one input of an embedding or reranking task, if that is less than the context. */
  readonly inputLimit?: number | undefined;
  /** The requests that the server runs at once, if it reports that. */
  readonly sequences?: number | undefined;
  /** Undefined if the server does not reveal it. */
  readonly takesImages?: boolean | undefined;
  /** True unless the server reports otherwise. */
  readonly canReason: boolean;
  /** Ollama says that the model's template has tools. Another template drops the calls of a history. */
  readonly listsTools?: true;
  /** The reasoning efforts of the model's template, if the server reveals them. */
  readonly efforts?: readonly EffortLevel[] | undefined;
  readonly template?: ServerTemplate | undefined;
  readonly modelKind?: ServerModelKind | undefined;
  /** The model is behind llama-server's router, which lists no kind, and a context only while the model is loaded. */
  readonly isRouted?: true | undefined;
  /** This field and the next two are llama-server's. It has rendered a last message of the assistant as the built-in engine does. */
  readonly continuesMessages?: boolean | undefined;
  readonly vocabularySize?: number | undefined;
  /** Differs between files that have different numbers of parameters or bytes. For Ollama, it is the digest or `weightsOf` of the model. */
  readonly weights?: string | undefined;
  /** For a reranker of llama-server: it is causal, so its scores are probabilities and not logits. */
  readonly isCausal?: boolean | undefined;
  /** llama-server gives both texts of a pair the same token type, which changes the scores of a BERT reranker. */
  readonly mayLoseTokenTypes?: boolean | undefined;
  /** Whether the server's slots share one context, if its command is known. */
  readonly sharesContext?: boolean | undefined;
}

export const UNKNOWN_TRAITS: UpstreamTraits = { kind: 'other', contextSize: undefined, canReason: true };

/** The URL without its `/v1`, below which a server has the routes that are not part of OpenAI's API. */
export function rootOf(url: string): string {
  return url.replace(/\/v1\/*$/, '');
}
