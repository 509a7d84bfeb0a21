import { onTestFinished } from 'vitest';

import { events, json, scriptedHttp } from './scripted-http.ts';

/** A server whose model `echo` repeats the last message in capitals. It holds prompts that `holds` selects, until `release`. */
export async function echoUpstream(holds: (prompt: string) => boolean) {
  const held: (() => void)[] = [];
  let isReleased = false;
  const card = { id: 'echo', object: 'model', max_model_len: 4_096 };
  /** Further fields of each answer. */
  const names = {};
  const upstream = { reply: (prompt: string) => prompt.toUpperCase() };
  const { url, close } = await scriptedHttp({
    '/v1/models': (response, call) => json({ data: [card] })(response, call),
    '/v1/chat/completions'(response, call) {
      const prompt = (call.body as { messages: { content: string }[] }).messages.at(-1)?.content ?? '';
      const choice = { index: 0, delta: { role: 'assistant', content: upstream.reply(prompt) }, finish_reason: 'stop' };
      const answer = (): void =>
        events([{ ...names, choices: [choice], usage: { prompt_tokens: 1, completion_tokens: 1 } }, '[DONE]'])(response, call);
      if (!isReleased && holds(prompt)) held.push(answer);
      else answer();
    },
  });
  function release(): void {
    isReleased = true;
    for (const answer of held.splice(0)) answer();
  }
  onTestFinished(release);
  return Object.assign(upstream, { url: `${url}/v1`, card, names, held, release, close });
}
