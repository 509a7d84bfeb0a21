import { stat } from 'node:fs';

import { z } from 'zod';

import { ask, defineActor, type Entity, protocol, Refusal, tell } from '#sdk/actors.ts';

import { deployForTest } from './test-deployment.ts';

/** A job whose handler is a test's function, and a service that it asks. */

const Input = z.object({ items: z.array(z.object({ id: z.string().default(() => crypto.randomUUID()) }).readonly()).optional() });
const Service = protocol('service', {
  get: ask<string, string>(),
  post: ask<'promise' | 'callback'>(),
  hang: ask(),
  next: ask<void, number>(),
  take: ask<'idle' | 'saved' | 'later'>(),
});
/** The source of the changing values of `Stamped`. */
export const serials = { last: 0 };
const Stamped = z.union([
  z.string().transform((name) => `${name} ${(serials.last += 1)}`),
  z.number().transform(() => ({ id: (serials.last += 1), hook: new URL('https://example.com/') })),
  z.boolean().transform(() => new URL(`https://example.com/${(serials.last += 1)}`)),
  z.array(z.number()).transform((list) => ((serials.last += 1) % 2 === 0 ? list : list.toReversed())),
]);
export const Job = protocol('job', {
  run: tell(Input),
  stamp: tell(Stamped),
  runNow: ask(Input),
  add: ask<number>(),
  read: ask<void, unknown>(),
});

export interface Try {
  readonly entity: Entity<number>;
  readonly input: z.infer<typeof Input>;
  /** From 1. */
  readonly number: number;
  readonly service: ReturnType<typeof serviceOf>;
  /** The entity's memory, with the state that its `start` has read. */
  readonly memory: { total: number; currency?: string; lazy?: number };
  readonly pause: (ms: number) => Promise<void>;
}

const serviceOf = (entity: Entity<number>) => entity.get(Service, 's');

export function fail(error: unknown = new Error('the mail service is down')): never {
  throw error;
}

export async function jobs(work: (given: Try) => Promise<unknown>) {
  const results: unknown[] = [];
  let tries = 0;
  let takes = 0;
  const service = defineActor({
    protocol: Service,
    start: (context, entity: Entity<number>) => ({
      post: (how) => void (how === 'promise' ? new Promise(() => {}) : stat('.', () => {})),
      hang: () => context.answerLater<void>((reply) => void context.after(1_000, () => reply.resolve())),
      get: (name) => Promise.resolve(name),
      next: () => entity.save((entity.state ?? 0) + 1).then(() => entity.state ?? 0),
      async take(how) {
        if (how !== 'idle') await entity.save(1);
        if ((takes += 1) === 1) throw new Refusal('SLOW_DOWN', 'no tokens', how === 'later' ? { retryAfterMs: 100 } : {});
      },
    }),
  });
  const job = defineActor({
    protocol: Job,
    start(context, entity: Entity<number>) {
      const memory = { total: entity.state ?? 0 };
      const pause = (ms: number) => new Promise<void>((resolve) => context.after(ms, resolve));
      // Unlike an async handler, this lets the timers of `pause` fire.
      const run = (input: Try['input']) =>
        context.answerLater<void>((reply) =>
          context.pipe(work({ entity, input, number: (tries += 1), service: serviceOf(entity), memory, pause }), (result) => {
            results.push(result.ok ? result.value : fail(result.error));
            reply.resolve();
          }),
        );
      const add = (n: number) => entity.save((memory.lazy = memory.total += n));
      return { run, runNow: run, stamp: (input) => run(input as never), add, read: () => entity.state };
    },
  });
  const grid = await deployForTest({ service, job });
  return { grid, job: grid.get(Job, 'a'), results };
}
