import { z } from 'zod';

export const MODEL = 'random';

const Event = z.object({
  usage: z
    .object({
      prompt_tokens: z.int(),
      completion_tokens: z.int(),
      prompt_tokens_details: z.object({ cached_tokens: z.int() }),
    })
    .nullish(),
});

/**
 * Streams a greedy completion from `/v1/completions` to its end, and returns its number of tokens. The grid and llama-server get the same
 * request.
 *
 * @throws Error if the stream was interrupted, or the server did not compute exactly the prompt's tokens
 */
export async function complete(url: string, key: string, prompt: readonly number[], maxTokens: number): Promise<number> {
  const streamed = { stream: true, stream_options: { include_usage: true } };
  const response = await fetch(`${url}/v1/completions`, {
    method: 'POST',
    headers: { authorization: `Bearer ${key}`, 'content-type': 'application/json' },
    body: JSON.stringify({ model: MODEL, prompt, max_tokens: maxTokens, temperature: 0, ...streamed }),
  });
  const text = await response.text();
  const [last = '{}', done] = Array.from(text.matchAll(/^data: (.*)$/gm), ([, event]) => event).slice(-2);
  const usage = done === '[DONE]' ? Event.parse(JSON.parse(last)).usage : null;
  if (usage == null) throw new Error(`${url} answered ${response.status}: ${text.slice(-300)}`);
  const computed = usage.prompt_tokens - usage.prompt_tokens_details.cached_tokens;
  if (computed !== prompt.length) throw new Error(`${url} computed ${computed} tokens for a prompt of ${prompt.length}`);
  return usage.completion_tokens;
}
