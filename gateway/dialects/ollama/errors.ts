import type { HttpReply } from '#gateway/inference/dialect.ts';
import { describeError, MODEL_LIST_FIX, ModelRefused } from '#gateway/inference/errors.ts';

/** Formats any thrown value as Ollama does: one text, which clients show. For a defect the client gets only the request id. */
export function ollamaError(thrown: unknown, requestId: string): HttpReply {
  if (thrown instanceof ModelRefused) {
    // Ollama's errors have no code, so a client can recognize this one only by its words.
    const words = thrown.failure.code === 'CONTEXT_LENGTH' ? ' (the input length exceeds the context length)' : '';
    return { status: 400, body: { error: `The model cannot take this request: ${thrown.failure.reason}${words}` } };
  }
  const { status, message } = describeError(thrown, requestId);
  return { status, body: { error: message.replace(MODEL_LIST_FIX, 'GET /api/tags lists those of this grid.') } };
}
