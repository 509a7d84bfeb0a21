import { fastify } from 'fastify';
import { expect, it } from 'vitest';

import { holdLargeBodies } from '#gateway/http/hold-large-bodies.ts';

const MAX = 100_000;

type Body = string | AsyncIterable<Uint8Array>;

it('a small request without a length reserves the maximum size only until its body is read', async () => {
  const app = fastify({ bodyLimit: MAX, forceCloseConnections: true });
  const hold = holdLargeBodies(1.5 * MAX);
  app.addHook('onRequest', async (request, reply) => hold(request, reply));
  const answer = Promise.withResolvers<string>();
  let arrived = Promise.withResolvers<void>();
  app.post('/', async () => {
    arrived.resolve();
    return answer.promise;
  });
  const url = await app.listen({ host: '127.0.0.1', port: 0 });
  const send = (body: Body): Promise<Response> =>
    fetch(url, { method: 'POST', body, duplex: 'half', headers: { 'content-type': 'text/plain' } });
  /** Resolves when its body was read, or it was refused. */
  const begin = async (body: Body): Promise<Promise<Response>[]> => {
    arrived = Promise.withResolvers();
    const response = send(body);
    await Promise.race([arrived.promise, response]);
    return [response];
  };
  const streamed = (): Body => new Blob(['x'.repeat(1_000)]).stream();
  try {
    const open = [...(await begin(streamed())), ...(await begin(streamed())), ...(await begin(streamed()))];
    // A large body counts with its size, and the next might be as large.
    open.push(...(await begin('x'.repeat(0.9 * MAX))));
    expect((await send(streamed())).ok).toBe(false);
    answer.resolve('done');
    const answers = await Promise.all(open);
    expect(answers.map(({ status }) => status)).toEqual([200, 200, 200, 200]);
    await Promise.all(answers.map((response) => response.text()));
  } finally {
    await app.close();
  }
});
