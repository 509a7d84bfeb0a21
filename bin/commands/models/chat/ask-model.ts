import { note } from '#bin/terminal/print.ts';
import { withHeartbeat } from '#bin/terminal/progress.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { type ChatListener, type ChatReply, type ChatRequest, streamChat } from '#sdk/client/stream-chat.ts';

import { arrivalsOf } from '../load-model.ts';

/** How long the first token may take before the user is told why, and how often the reason is read again. */
const QUIET_MS = 1_000;

/** Null if the model is loaded: it is reading the prompt, or serving other requests. */
async function reasonToWait(client: GridClient, name: string): Promise<string | null> {
  // A key that may not list the models still gets its reply.
  const models = await client.models().catch(() => []);
  const model = models.find((known) => known.name === name || known.settings?.aliases.includes(name));
  if (model === undefined) return `waiting for ${name} ...`;
  if (model.waiting !== undefined) return `waiting, because ${model.waiting.reason}`;
  if (model.replicas.some(({ state }) => state === 'ready')) return null;
  const note = model.replicas.find(({ state }) => state === 'loading')?.placement?.note;
  if (note !== undefined) return `loading ${name}: ${note}`;
  const [download] = arrivalsOf(model.replicas.filter(({ state }) => state === 'downloading'));
  return download === undefined ? `loading ${name} ...` : `loading ${name}: a device is ${download}`;
}

/** As `streamChat`, with progress on stderr until the reply appears, and a note when it is cut short. Without a printer it never appears. */
export async function askModel(
  client: GridClient,
  request: ChatRequest,
  printer: (ChatListener & { end(): void }) | null,
  signal: AbortSignal,
): Promise<ChatReply> {
  const waiting = `waiting for the reply of ${request.model}`;
  const reply = await withHeartbeat(waiting, async (progress) => {
    let isWaiting = true;
    let hadReason = false;
    const timer = setTimeout(() => {
      void reasonToWait(client, request.model).then((reason) => {
        if (!isWaiting) return;
        hadReason ||= reason !== null;
        if (hadReason) progress.update(reason ?? waiting);
        timer.refresh();
      });
    }, QUIET_MS);
    function stopWaiting(): void {
      isWaiting = false;
      clearTimeout(timer);
      progress.clear();
      progress.end();
    }
    const onText = (kind: keyof ChatListener) => (text: string) => {
      if (printer === null) return;
      stopWaiting();
      printer[kind](text);
    };
    try {
      return await streamChat(client, request, { onReasoning: onText('onReasoning'), onContent: onText('onContent') }, signal);
    } finally {
      stopWaiting();
      printer?.end();
    }
  });
  if (reply.model !== request.model) note(`answered by ${reply.model}, because no machine can serve ${request.model} now`);
  if (reply.finishReason === 'length')
    note(`the reply was cut at ${reply.usage.completionTokens === request['max_tokens'] ? 'the token limit' : 'the end of the context'}`);
  return reply;
}
