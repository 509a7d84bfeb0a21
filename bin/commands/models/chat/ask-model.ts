import { note } from '#bin/terminal/print.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { type ChatListener, type ChatReply, type ChatRequest, streamChat } from '#sdk/client/stream-chat.ts';

/** How long the first token may take before the user is told why. */
const QUIET_MS = 1_000;

/** Null if the model is loaded: it is reading the prompt, or serving other requests. */
async function reasonToWait(client: GridClient, name: string): Promise<string | null> {
  // A key that may not list the models still gets its reply.
  const models = await client.models().catch(() => []);
  const model = models.find((known) => known.name === name || known.settings?.aliases.includes(name));
  if (model === undefined) return `waiting for ${name} ...`;
  return model.replicas.some(({ state }) => state === 'ready') ? null : `loading ${name} ...`;
}

/** As `streamChat`, with notes on stderr while the model loads and when the reply is cut short. */
export async function askModel(
  client: GridClient,
  request: ChatRequest,
  printer: ChatListener & { end(): void },
  signal: AbortSignal,
): Promise<ChatReply> {
  let isWaiting = true;
  const timer = setTimeout(() => {
    if (!isWaiting) return;
    void reasonToWait(client, request.model).then((reason) => {
      if (isWaiting && reason !== null) note(reason);
    });
  }, QUIET_MS);
  const onText = (kind: keyof ChatListener) => (text: string) => {
    isWaiting = false;
    printer[kind](text);
  };
  try {
    const reply = await streamChat(client, request, { onReasoning: onText('onReasoning'), onContent: onText('onContent') }, signal);
    printer.end();
    if (reply.finishReason === 'length')
      note(`the reply was cut at ${reply.usage.completionTokens === request['max_tokens'] ? 'the token limit' : 'the end of the context'}`);
    return reply;
  } finally {
    isWaiting = false;
    clearTimeout(timer);
    printer.end();
  }
}
