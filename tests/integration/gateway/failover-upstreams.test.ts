import { BadRequestError, InternalServerError, RateLimitError } from 'openai';
import { describe, expect, it } from 'vitest';

import { asEvents, events, json, type Reply } from '#tests/support/scripted-http.ts';

import { ANSWER, answers, fails, type Scene, startScene, WHOLE } from './failover-scene.ts';

/**
 * The faults of FailoverBench (methodology 0.1), injected in an upstream behind one of our agents and observed through the official client.
 * Such an engine reports no tokens, so no other replica can resume its completion, and a clear error is the correct outcome.
 */
const RESCUED = { text: WHOLE, finish: 'length', error: null };
const CUT = { finish: null, error: { code: 'model_failed' } };

const output = (count = ANSWER.length): object[] => ANSWER.slice(0, count).map((content) => ({ choices: [{ delta: { content } }] }));
const END = [{ choices: [{ delta: {}, finish_reason: 'length' }] }, { choices: [], usage: { prompt_tokens: 5, completion_tokens: 6 } }];
const whole = events([...output(), ...END, '[DONE]']);
const refuses = (status: number, message: string, headers = {}): Reply => json({ error: { message } }, status, headers);

/** An upstream that responds correctly once, then with these replies in turn. The last one repeats. */
async function withUpstream(
  replies: readonly Reply[],
  beside: 'alone' | 'one beside it' = 'alone',
): Promise<Scene & { readonly calls: () => number }> {
  const scene = await startScene([answers]);
  let n = -1;
  const { calls } = await scene.joinUpstream((response, call) => (n++ < 0 ? whole : (replies[n - 1] ?? replies.at(-1)))?.(response, call));
  // From now on the model is ready there, and agents that join later are asked later.
  expect(await scene.ask()).toMatchObject(RESCUED);
  if (beside !== 'alone') await scene.join('b');
  return { ...scene, calls: () => calls() - 1 };
}

describe('FailoverBench, with an upstream that', () => {
  it('1: is busy once, with a retry delay: the delay is honoured', async () => {
    const { ask, calls } = await withUpstream([refuses(429, 'slow down', { 'retry-after': '3' }), whole]);
    const { ms, ...got } = await ask();
    expect(got).toMatchObject(RESCUED);
    expect(ms).toBeGreaterThanOrEqual(3_000);
    expect(calls()).toBe(2);
  });

  it('2: is always busy: few attempts, then a clear error', async () => {
    const { ask, calls } = await withUpstream([refuses(429, 'slow down')]);
    expect((await ask()).error).toBeInstanceOf(RateLimitError);
    expect(calls()).toBeLessThanOrEqual(4);
  });

  it('3: fails once: it is asked once more', async () => {
    const { ask, calls } = await withUpstream([refuses(500, 'oops'), whole]);
    expect(await ask()).toMatchObject(RESCUED);
    expect(calls()).toBe(2);
  });

  it('4: is always unavailable: a bounded number of attempts, then its own message', async () => {
    const { ask, calls } = await withUpstream([refuses(503, 'out of order')]);
    const { error } = await ask();
    expect(error).toBeInstanceOf(InternalServerError);
    expect(error?.message).toContain('out of order');
    expect(calls()).toBeLessThanOrEqual(4);
  });

  it('5: breaks off before the first token: another one answers', async () => {
    const { ask, tried } = await withUpstream([(response) => response.destroy()], 'one beside it');
    expect(await ask()).toMatchObject(RESCUED);
    expect(tried).toHaveLength(1);
  });

  it('6: accepts the request and never answers: abandoned in bounded time, and not asked again', async () => {
    const { ask, calls } = await withUpstream([() => {}], 'one beside it');
    const { ms, ...got } = await ask();
    expect(got).toMatchObject(RESCUED);
    // The server still lists its models, so it gets five more minutes to read the prompt.
    expect(ms).toBeLessThan(370_000);
    // The request once, and the probe that tells a slow server from a hung one.
    expect(calls()).toBe(2);
  });

  it('hangs: the next agent is told so', async () => {
    const { ask, join, tried } = await withUpstream([() => {}]);
    await join('b');
    expect(await ask()).toMatchObject(RESCUED);
    expect(tried.map(({ asked }) => asked.message.followsHang)).toEqual([true]);
  });

  it('7: has the first token after 20 s: it is waited for', async () => {
    const scene = await withUpstream([(...to) => void scene.grid.host.scheduler.after(20_000, () => whole(...to))], 'one beside it');
    expect(await scene.ask()).toMatchObject(RESCUED);
    expect(scene.tried).toEqual([]);
  });

  it('8: is cut off after two thirds: a clear error, never a truncated completion that looks whole', async () => {
    const { ask } = await withUpstream([events(output(4), 'cut'), whole], 'one beside it');
    expect(await ask()).toMatchObject(CUT);
    expect(await ask()).toMatchObject(RESCUED);
  });

  it('9: falls silent for 30 s midway: it is waited for, since no other replica could resume', async () => {
    const scene = await withUpstream([
      (response, call) => {
        events(output(2), 'open')(response, call);
        scene.grid.host.scheduler.after(30_000, () => response.end(asEvents([...output().slice(2), ...END, '[DONE]'])));
      },
    ]);
    expect(await scene.ask()).toMatchObject(RESCUED);
  });

  it('9: falls silent permanently midway: abandoned in bounded time, and the next request is served', async () => {
    const { ask } = await withUpstream([events(output(2), 'open'), whole], 'one beside it');
    const { ms, ...got } = await ask();
    expect(got).toMatchObject(CUT);
    expect(ms).toBeLessThan(70_000);
    expect(await ask()).toMatchObject(RESCUED);
  });

  it('10: sends one invalid event: a clear error, and the next request is served', async () => {
    const { ask } = await withUpstream([events([...output(2), '{"choices": [{"del', ...output().slice(2), ...END, '[DONE]']), whole]);
    expect(await ask()).toMatchObject(CUT);
    expect(await ask()).toMatchObject(RESCUED);
  });

  it('11: ends without [DONE]: the whole completion, and its usage', async () => {
    const { ask } = await withUpstream([events([...output(), ...END])]);
    expect(await ask()).toMatchObject({ ...RESCUED, usage: { prompt_tokens: 5, completion_tokens: 6 } });
  });

  it.each([
    ['12', 'This model has a maximum context length of 4 tokens', 'context_length_exceeded'],
    ['13', 'blocked by the content filter', 'content_filter'],
  ])('%s: refuses, as %s: returned at once, with no retry elsewhere', async (_, message, code) => {
    const { ask, calls, tried } = await withUpstream([refuses(400, message)], 'one beside it');
    const { error } = await ask();
    expect(error).toBeInstanceOf(BadRequestError);
    expect(error?.code).toBe(code);
    expect([calls(), tried.length]).toEqual([1, 0]);
  });

  it('14: cannot resume what another one started: the refusal is not shown, and a third one resumes', async () => {
    const { grid, join, joinUpstream, ask, tried } = await startScene([answers, fails('HOST_LOST', { after: 2 }), answers]);
    await join('b');
    expect(await ask()).toMatchObject(RESCUED);
    const { device, calls } = await joinUpstream(whole);
    expect(await ask()).toMatchObject(RESCUED);
    expect(grid.log.some((line) => line.includes('loading model') && line.includes(device))).toBe(true);
    expect([calls(), tried.length]).toEqual([0, 3]);
  });

  it('15: is down for 60 s: others answer meanwhile, and it is used again', async () => {
    let isUp = false;
    const flapping: Reply = (...to) => (isUp ? whole : refuses(503, 'starting'))(...to);
    const { grid, join, ask, calls, tried } = await withUpstream([flapping]);
    const other = await join('b');
    for (let second = 0; second < 60; second += 10) {
      expect(await ask()).toMatchObject(RESCUED);
      await grid.host.pass(10_000);
    }
    expect(tried).toHaveLength(6);
    isUp = true;
    await other.close();
    const before = calls();
    expect(await ask()).toMatchObject(RESCUED);
    expect([calls(), tried.length]).toEqual([before + 1, 6]);
  });

  it('16: fails before another one answers: only the completion is charged', async () => {
    const { ask, usage } = await withUpstream([refuses(500, 'oops')], 'one beside it');
    const before = await usage();
    expect(await ask()).toMatchObject({ ...RESCUED, usage: { completion_tokens: 6 } });
    expect(await usage()).toEqual({ requests: before.requests + 1, completionTokens: before.completionTokens + 6 });
  });
});
