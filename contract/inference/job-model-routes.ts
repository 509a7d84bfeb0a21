import { OLLAMA_ROUTES } from './ollama-routes.ts';

/** The routes that a job with `network.grid` may use. The agent forwards only these, and the coordinator accepts its credential only for these. */
export const JOB_MODEL_ROUTES: readonly string[] = [
  'POST /v1/chat/completions',
  'POST /v1/completions',
  'POST /v1/responses',
  'POST /v1/responses/compact',
  'POST /v1/responses/input_tokens',
  'POST /v1/embeddings',
  'POST /v1/rerank',
  'POST /v1/score',
  'POST /v1/messages',
  'POST /v1/messages/count_tokens',
  'POST /v1/tokenize',
  'POST /v1/detokenize',
  'POST /v1/apply-template',
  'GET /v1/models',
  'GET /v1/models/*',
  ...OLLAMA_ROUTES,
];
