import type { ModelFacts } from './models.ts';

/** What people use a model for: each kind has its own endpoint of the OpenAI door. */
export type ModelKind = 'chat' | 'text' | 'embeddings' | 'rerank';

const BY_PURPOSE = { vectors: 'embeddings', scores: 'rerank' } as const;

/** A file that the grid knows nothing of is taken for one that chats, as most are. */
export function kindOf(facts: Pick<ModelFacts, 'purpose' | 'hasChatTemplate'> | null): ModelKind {
  if (facts === null) return 'chat';
  if (facts.purpose === 'vectors' || facts.purpose === 'scores') return BY_PURPOSE[facts.purpose];
  return facts.hasChatTemplate ? 'chat' : 'text';
}
