import { once } from 'node:events';
import { type IncomingMessage, request as askHttp } from 'node:http';
import { request as askHttps } from 'node:https';
import { Readable } from 'node:stream';

import { pinnedAgent } from '#runtime/net/pinned.ts';

/**
 * `fetch` gives up after five minutes without an answer, whatever it was told. This waits until the signal of `init` ends it.
 * What is sent has to fit into memory.
 */
export async function patientFetch(url: URL, init: RequestInit): Promise<Response> {
  const wanted = new Request(url, init);
  const body = await wanted.text();
  const ask = url.protocol === 'https:' ? askHttps : askHttp;
  const asked = ask(url, {
    agent: pinnedAgent(url),
    method: wanted.method,
    headers: Object.fromEntries(wanted.headers),
    ...(init.signal ? { signal: init.signal } : {}),
  });
  // A connection that breaks after the head of the answer is told here too. Whoever reads the answer hears it there.
  asked.on('error', () => {});
  asked.end(body);
  const [answer] = (await once(asked, 'response')) as [IncomingMessage];
  return new Response(Readable.toWeb(answer), { status: answer.statusCode ?? 500 });
}
