import type { ModelTask } from '#contract/inference/model-task.ts';

const ENCLOSING_TOKENS = 4;
const TEMPLATE_TOKENS = 100;

/** Whether a replica with this context may truncate a text at another length than the request's other pieces. */
export function truncatesOtherwise(task: ModelTask, contextSize: number): boolean {
  if (task.kind !== 'embedding' && task.kind !== 'rerank') return false;
  const { context = contextSize, maxTokens = Infinity } = task.truncation ?? {};
  if (context === contextSize) return false;
  const inputs = task.kind === 'embedding' ? task.inputs : task.documents.map((document) => task.query + document);
  // A token has at least one byte.
  const lengths = inputs.map((input) => (typeof input === 'string' ? Buffer.byteLength(input) : input.length));
  const mostTokens = Math.max(...lengths) + (task.kind === 'embedding' ? ENCLOSING_TOKENS : TEMPLATE_TOKENS);
  return Math.min(mostTokens, maxTokens) > Math.min(context, contextSize);
}
