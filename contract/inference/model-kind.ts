import type { ModelPurpose } from '../gguf/gguf-purpose.ts';

/** What a model is used for. Each kind has its own endpoint in the OpenAI API. */
export const MODEL_KINDS = ['chat', 'text', 'embeddings', 'rerank', 'transcription'] as const;
export type ModelKind = (typeof MODEL_KINDS)[number];

/** The kinds that the model of a server or an upstream may have. */
export const SERVER_KINDS = ['chat', 'text', 'embeddings', 'rerank'] as const;
export type ServerModelKind = (typeof SERVER_KINDS)[number];

export function generatesText(kind: ModelKind = 'chat'): boolean {
  return kind === 'chat' || kind === 'text';
}

const BY_PURPOSE = { vectors: 'embeddings', scores: 'rerank', speech: 'transcription' } as const;

/** A model with unknown facts is assumed to be a chat model, as most are. */
export function kindOf(facts: { readonly purpose?: ModelPurpose | null | undefined; readonly hasChatTemplate: boolean } | null): ModelKind {
  if (facts === null) return 'chat';
  if (facts.purpose != null && facts.purpose !== 'text') return BY_PURPOSE[facts.purpose];
  return facts.hasChatTemplate ? 'chat' : 'text';
}
