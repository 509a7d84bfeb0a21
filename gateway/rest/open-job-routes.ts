import type { FastifyReply } from 'fastify';

import type { ResultsPage, WorkerCallAnswer } from '#contract/api/open-jobs.ts';

import type { GatewayArgs } from '../context.ts';
import { whenClosed } from '../http/requests.ts';
import type { Serve } from '../http/router.ts';
import { shardsWait } from './shards-wait.ts';

/** A request without results checks this often why the shards wait, and whether its client is still there. */
const CHECK_MS = 1_000;
/** How long an append with a cursor waits for results. Its client cannot append more meanwhile. */
const APPEND_WAIT_MS = 50;
/** A suffix for the cursor of a response that reports `waiting`. The next request then returns as soon as the shards no longer wait. */
const WAS_WAITING = '.';
const withoutSuffix = (cursor: string): string => (cursor.endsWith(WAS_WAITING) ? cursor.slice(0, -WAS_WAITING.length) : cursor);

/** The routes of open jobs, to which a client appends shards or sends calls until it closes them (docs/reference/open-jobs.md). */
export function openJobRoutes(serve: Serve, args: GatewayArgs): void {
  const { jobs, host } = args;

  /** Divides a wait into parts of at most `CHECK_MS`, and returns the answer of the last. */
  async function longPoll<T>(reply: FastifyReply, totalMs: number, ask: (waitMs: number) => Promise<[T, isLast: boolean]>): Promise<T> {
    const deadline = host.clock.now() + totalMs;
    let hasLeft = false;
    whenClosed(reply.raw, () => void (hasLeft = true));
    for (;;) {
      const waitMs = Math.max(0, Math.min(CHECK_MS, Math.ceil(deadline - host.clock.now())));
      const [answer, isLast] = await ask(waitMs);
      if (isLast || hasLeft || waitMs < CHECK_MS) return answer;
    }
  }

  serve('POST /api/jobs/:id/shards', async ({ params: { id }, query: { cursor, inlineBytes }, body, by, scope }) => {
    const appended = await jobs.append(id, body, by);
    if (cursor === undefined) return appended;
    // The shards are stored, so an error is left to the client's next request for results.
    const page = await jobs
      .results(id, { cursor: withoutSuffix(cursor), waitMs: APPEND_WAIT_MS, inlineBytes }, scope)
      .catch(() => undefined);
    return page?.results.length ? { ...appended, page } : appended;
  });

  serve('POST /api/jobs/:id/calls', async ({ params: { id }, body: call, by, reply }) => {
    return longPoll<WorkerCallAnswer>(reply, call.waitMs, async (waitMs) => {
      const answer = await jobs.call(id, { ...call, waitMs }, by);
      const waiting = answer.result === undefined ? await shardsWait(args, id) : undefined;
      return waiting === undefined ? [answer, answer.result !== undefined] : [{ ...answer, waiting }, true];
    });
  });

  serve('POST /api/jobs/:id/calls/:call/stop', async ({ params: { id, call }, scope }) => {
    await jobs.stopCall(id, call, scope);
    return { id, call };
  });

  serve('POST /api/jobs/:id/close', async ({ params: { id }, body, scope }) => {
    await jobs.close(id, body.shards, scope);
    return jobs.summary(id, scope);
  });

  serve('POST /api/jobs/:id/shards/:index/stop', async ({ params: { id, index }, scope }) => {
    await jobs.stopShard(id, index, scope);
    return { id, index };
  });

  serve('POST /api/jobs/:id/results', async ({ params: { id }, query: { inlineBytes }, body: query, scope, reply }) => {
    const wasWaiting = query.cursor.endsWith(WAS_WAITING);
    const cursor = withoutSuffix(query.cursor);
    return longPoll<ResultsPage>(reply, query.waitMs, async (waitMs) => {
      const page = await jobs.results(id, { cursor, waitMs, inlineBytes }, scope);
      if (page.results.length > 0 || page.ended) return [page, true];
      const waiting = page.state === 'running' && page.unfinished === 0 ? undefined : await shardsWait(args, id);
      return waiting === undefined ? [page, wasWaiting] : [{ ...page, cursor: `${page.cursor}${WAS_WAITING}`, waiting }, true];
    });
  });
}
