import { CALL_OPEN } from '#contract/inference/tool-text.ts';

import type { Chunk, ChunkStream } from './upstream-chunks.ts';
import type { RequestForm } from './upstream-request.ts';

/**
 * A server that enforces a schema may let its model call no tool. So optional tools are sent without the schema, and unless the model calls
 * one, a second request gets the answer with the schema and without calls.
 */
export function callOrAnswer(request: RequestForm, start: (request: RequestForm) => ChunkStream): ChunkStream {
  const { jsonSchema, ...withoutSchema } = request;
  const { toolUse } = request;
  if (toolUse?.choice !== 'auto' || jsonSchema === undefined || request.sendsGrammar) return start(request);
  return async function* chunks(signal, onProgress) {
    const held: Chunk[] = [];
    let recent = '';
    let isCall = false;
    for await (const chunk of start(withoutSchema)(signal, onProgress)) {
      const { delta, finish_reason: finish } = chunk.choices[0] ?? {};
      // A model whose template has no tools writes its calls as text.
      recent = recent.slice(-CALL_OPEN.length) + (delta?.content ?? '');
      isCall ||= Boolean(delta?.tool_calls?.length) || recent.includes(CALL_OPEN.trimEnd());
      held.push(chunk);
      if (isCall) yield* held.splice(0);
      else if (finish) break;
    }
    if (!isCall) yield* start({ ...request, toolUse: { ...toolUse, choice: 'none' } })(signal, onProgress);
  };
}
