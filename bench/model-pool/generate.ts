import { z } from 'zod';

export const CONTEXT = 512;

export interface Server {
  readonly url: string;
  readonly key: string;
}

let requests = 0;

/** Has a model of `writeRandomModel` continue a new prompt, through Ollama's API. @throws Error unless it writes exactly `tokens` */
export async function generate({ url, key }: Server, model: string, tokens: number): Promise<void> {
  const options = { num_predict: tokens, temperature: 0, num_thread: 1, num_ctx: CONTEXT };
  const response = await fetch(`${url}/api/generate`, {
    method: 'POST',
    headers: { authorization: `Bearer ${key}`, 'content-type': 'application/json' },
    body: JSON.stringify({ model, prompt: `${1_000 + requests++} the fox`, raw: true, stream: false, options }),
  });
  const body: unknown = await response.json();
  if (!z.object({ eval_count: z.literal(tokens) }).safeParse(body).success) throw new Error(`${response.status}: ${JSON.stringify(body)}`);
}
