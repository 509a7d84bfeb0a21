import { BadRequestError, InternalServerError, RateLimitError } from 'openai';
import { describe, expect, it } from 'vitest';

import { waitUntil } from '#tests/support/wait-until.ts';

import { ANSWER, answers, fails, leaves, say, startScene, WHOLE } from './failover-scene.ts';
import { call } from './visitors.ts';

/**
 * The sixteen faults of FailoverBench (methodology 0.1), injected in our own agents and observed through the official client. Rescued: the
 * caller gets the whole completion. Safe: a clear error in bounded time. Failed: a hang, or a truncated completion that looks complete.
 */
const RESCUED = { text: WHOLE, finish: 'length', error: null, usage: { completion_tokens: ANSWER.length } };

describe('FailoverBench, with agents that', () => {
  it('1: are busy once, with a retry delay: the delay is honoured', async () => {
    const { join, ask, tried } = await startScene([fails('BUSY', { retryAfterMs: 3_000 }), answers]);
    await join('a');
    expect(await ask()).toMatchObject(RESCUED);
    expect((tried[1]?.at ?? 0) - (tried[0]?.at ?? 0)).toBeGreaterThanOrEqual(3_000);
    expect(tried).toHaveLength(2);
  });

  it('2: are always busy: few attempts, with pauses, then a clear error', async () => {
    const { join, ask, tried } = await startScene([fails('BUSY')]);
    await join('a');
    const { error, text } = await ask();
    expect(error).toBeInstanceOf(RateLimitError);
    expect(text).toBe('');
    expect(tried.length).toBeLessThanOrEqual(4);
    expect(tried.slice(1).every(({ at }, n) => at - (tried[n]?.at ?? 0) >= 100)).toBe(true);
  });

  it('3: fail once: another one answers', async () => {
    const { join, ask, tried } = await startScene([fails('ENGINE'), answers]);
    await join('a');
    await join('b');
    expect(await ask()).toMatchObject(RESCUED);
    expect(new Set(tried.map(({ name }) => name)).size).toBe(2);
  });

  it('4: are all unavailable: a bounded number of attempts, then the reason', async () => {
    const { join, ask, tried } = await startScene([fails('NOT_READY', { reason: 'no model here' })]);
    await join('a');
    await join('b');
    const { error } = await ask();
    expect(error).toBeInstanceOf(InternalServerError);
    expect(error?.message).toContain('no model here');
    expect(tried.length).toBeLessThanOrEqual(4);
  });

  it('5: are lost before the first token: another one answers', async () => {
    const { join, ask, tried } = await startScene([leaves(), answers]);
    await join('a');
    await join('b');
    expect(await ask()).toMatchObject(RESCUED);
    expect(tried).toHaveLength(2);
  });

  it('6: accept the request and never answer: abandoned in bounded time, and not asked again', async () => {
    const { join, ask, tried } = await startScene([() => {}, answers]);
    await join('a');
    await join('b');
    const { ms, ...got } = await ask();
    expect(got).toMatchObject(RESCUED);
    expect(ms).toBeLessThan(70_000);
    expect(tried.map(({ asked }) => asked.cancelled)).toEqual([true, false]);
  });

  it('7: have the first token after 20 s: it is waited for', async () => {
    const scene = await startScene([(asked, agent) => void scene.grid.host.scheduler.after(20_000, () => answers(asked, agent))]);
    await scene.join('a');
    await scene.join('b');
    expect(await scene.ask()).toMatchObject(RESCUED);
    expect(scene.tried).toHaveLength(1);
  });

  it('8: are cut off after two thirds: the whole completion, each token once', async () => {
    const { join, ask, tried } = await startScene([leaves(4), answers]);
    await join('a');
    await join('b');
    expect(await ask()).toMatchObject(RESCUED);
    expect(tried).toHaveLength(2);
  });

  it('9: fall silent for 30 s in the middle: noticed, and finished elsewhere', async () => {
    const scene = await startScene([
      (asked) => {
        say(asked, 3);
        // What it sends after waking is ignored.
        scene.grid.host.scheduler.after(30_000, () => {
          asked.tokens(ANSWER.slice(3));
          asked.end();
        });
      },
      answers,
    ]);
    await scene.join('a');
    await scene.join('b');
    const { ms, ...got } = await scene.ask();
    expect(got).toMatchObject(RESCUED);
    expect(ms).toBeLessThan(25_000);
    await scene.grid.host.pass(20_000);
    expect(await scene.ask()).toMatchObject(RESCUED);
  });

  it('10: send one invalid message: that completion resumes elsewhere, and no other is affected', async () => {
    const { join, ask } = await startScene([
      (asked) => {
        say(asked, 2);
        asked.tokens([' nonsense'], { tokens: 'three' as unknown as number[] });
      },
      answers,
    ]);
    await join('a');
    await join('b');
    expect(await Promise.all([ask(), ask()])).toMatchObject([RESCUED, RESCUED]);
    expect(await ask()).toMatchObject(RESCUED);
  });

  it('11: send all tokens but no end: finished elsewhere, nothing repeated, usage reported', async () => {
    const { join, ask, usage, tried } = await startScene([(asked) => say(asked), answers]);
    await join('a');
    await join('b');
    expect(await ask()).toMatchObject(RESCUED);
    expect(tried).toHaveLength(2);
    expect(await usage()).toEqual({ requests: 1, completionTokens: ANSWER.length });
  });

  it.each([
    ['12', 'CONTEXT_LENGTH', 'context_length_exceeded'],
    ['13', 'CONTENT_FILTER', 'content_filter'],
  ] as const)('%s: refuse with %s: returned at once, with no retry elsewhere', async (_, code, reported) => {
    const { join, ask, tried } = await startScene([fails(code, { retryable: false })]);
    await join('a');
    await join('b');
    const { error } = await ask();
    expect(error).toBeInstanceOf(BadRequestError);
    expect(error?.code).toBe(reported);
    expect(tried).toHaveLength(1);
  });

  it('14: cannot resume a completion: another one does, and the refusal is not shown', async () => {
    const { join, ask, tried } = await startScene([leaves(2), fails('UNSUPPORTED', { retryable: false }), answers]);
    for (const name of ['a', 'b', 'c']) await join(name);
    expect(await ask()).toMatchObject(RESCUED);
    expect(new Set(tried.map(({ name }) => name)).size).toBe(3);
  });

  it('14: all cannot resume a completion: the first failure is reported, not the later refusal', async () => {
    const lost = fails('HOST_LOST', { after: 1, reason: 'its host died' });
    const { join, ask } = await startScene([lost, fails('UNSUPPORTED', { retryable: false, reason: 'cannot go on' }), lost]);
    await join('a');
    await join('b');
    const { error, finish } = await ask();
    expect(finish).toBeNull();
    expect(error?.message).toContain('its host died');
  });

  it('15: are down for 60 s: left alone, tried again, used again', async () => {
    let isUp = true;
    const { grid, join, ask, tried } = await startScene([answers]);
    const flapping = await join('a', { loads: () => isUp });
    expect(await ask()).toMatchObject(RESCUED);
    const other = await join('b');
    isUp = false;
    flapping.fall();
    // A request that arrives before its report is still routed to it.
    await waitUntil('the coordinator receives the report', async () => {
      const { body } = await call(grid.url, 'GET', '/api/models', { key: grid.key });
      return JSON.stringify(body).includes('"failed"');
    });
    for (let second = 0; second < 60; second += 10) {
      expect(await ask()).toMatchObject(RESCUED);
      await grid.host.pass(10_000);
    }
    expect(tried.map(({ name }) => name).join('')).toMatch(/^ab+$/);
    isUp = true;
    await other.close();
    expect(await ask()).toMatchObject(RESCUED);
    expect(tried.at(-1)?.name).toBe('a');
  });

  it('16: fail twice midway: only the completion is charged, and each token once', async () => {
    const { join, ask, usage } = await startScene([leaves(1), fails('HOST_LOST', { after: 2 }), answers]);
    for (const name of ['a', 'b', 'c']) await join(name);
    expect(await ask()).toMatchObject({ ...RESCUED, usage: { prompt_tokens: 5, completion_tokens: ANSWER.length } });
    expect(await usage()).toEqual({ requests: 1, completionTokens: ANSWER.length });
  });
});
