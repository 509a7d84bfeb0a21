import { answerWhenDone } from '#actors/answer-when-done.ts';
import { FORWARDED_ASK } from '#actors/ask-deadlines.ts';
import type { GenerationRef } from '#actors/generation/generation.protocol.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import { GridError } from '#runtime/errors.ts';
import type { ModelRow } from '#store/rows.ts';

import { ModelPoolProtocol, type Acquirer, type ModelPoolRef, type PoolReport } from './model-pool.protocol.ts';
import { acquireAny, excludedAmong, mergedReport, byAvailability, type ReportedPool, reportsOf } from './pool-choice.ts';

export interface PoolRouterArgs {
  readonly model: ModelRow;
  /** The model's pools on all coordinators that answer, this one's first. */
  readonly pools: () => Promise<readonly ModelPoolRef[]>;
}

/** How long pool reports are cached, so that not every request queries all coordinators. */
const FRESH_MS = 250;

/**
 * Routes one model's requests across coordinators. A request (acquirer) goes to the pool that can serve it soonest, with the others as
 * fallbacks: a pool without a replica forwards it, so only the last one refuses. From then on the pool and the generation talk directly.
 */
export const poolRouterActor = defineActor({
  protocol: ModelPoolProtocol,
  mailbox: { capacity: 16_384 },
  start(context, { model, pools }: PoolRouterArgs) {
    /** Acquirers that wait for the pool lookup. */
    const asking = new Map<GenerationRef, Acquirer>();
    let known: { readonly at: number; readonly pools: readonly ReportedPool[] } | undefined;
    let isLookingUp = false;

    async function lookUp(): Promise<readonly ReportedPool[]> {
      const found = await pools();
      return found.length < 2 ? found.map((pool) => ({ pool, report: null, sent: 0 })) : reportsOf(found);
    }

    function forward(acquirer: Acquirer, among: readonly ReportedPool[]): boolean {
      const hasLane = ({ pool }: ReportedPool): number => Number(pool === acquirer.lane?.pool);
      const order = byAvailability(among, excludedAmong(among, acquirer)).sort((a, b) => hasLane(b) - hasLane(a));
      const taker = acquireAny(
        acquirer,
        order.map(({ pool }) => pool),
      );
      for (const one of order) if (one.pool === taker) one.sent += 1;
      return taker !== undefined;
    }

    function acquire(acquirer: Acquirer): void {
      // The known pools may have ended meanwhile, as when the model was reloaded with other settings.
      if (known !== undefined && context.clock.now() - known.at < FRESH_MS && forward(acquirer, known.pools)) return;
      asking.set(acquirer.owner, acquirer);
      if (isLookingUp) return;
      isLookingUp = true;
      context.pipe(lookUp(), (result) => {
        isLookingUp = false;
        const found = result.ok ? result.value : [];
        known = { at: context.clock.now(), pools: found };
        const waiting = [...asking.values()];
        asking.clear();
        for (const one of waiting) {
          if (forward(one, found)) continue;
          one.owner.noReplica(new GridError('UNREACHABLE', `no coordinator with model ${model.name} can be reached`, { fix: 'try again' }));
        }
      });
    }

    async function all(): Promise<readonly ModelPoolRef[]> {
      const found = await pools();
      if (found.length === 0)
        throw new GridError('UNREACHABLE', `no coordinator with model ${model.name} can be reached`, { fix: 'try again' });
      return found;
    }

    async function loadSomewhere(order: Parameters<ModelPoolRef['load']>[0]): Promise<void> {
      let refused: unknown;
      for (const pool of await all()) {
        try {
          return await pool.load(order, FORWARDED_ASK);
        } catch (error) {
          refused ??= error;
        }
      }
      throw refused;
    }

    async function unloadAll(device: string | undefined): Promise<void> {
      await Promise.all((await all()).map((pool) => pool.unload({ device }, FORWARDED_ASK)));
    }

    async function wholeReport(): Promise<PoolReport> {
      const [first, ...rest] = await all();
      if (first === undefined) throw new GridError('UNREACHABLE', `no coordinator with model ${model.name} can be reached`);
      const here = await first.report(undefined, FORWARDED_ASK);
      const there = await reportsOf(rest);
      return mergedReport([here, ...there.flatMap(({ report }) => report ?? [])]) ?? here;
    }

    context.onStop(() => {
      for (const owner of asking.keys()) owner.gone(context.self);
    });

    return {
      acquire,
      abandon(owner) {
        if (asking.delete(owner)) return;
        for (const { pool } of known?.pools ?? []) pool.abandon(owner);
      },
      load: (order) => answerWhenDone(context, loadSomewhere(order), () => {}),
      unload: ({ device }) => answerWhenDone(context, unloadAll(device), () => {}),
      report: () => answerWhenDone(context, wholeReport(), (report) => report),
      judged() {
        for (const { pool } of known?.pools ?? []) pool.judged();
      },
      suspect(devices) {
        for (const { pool } of known?.pools ?? []) pool.suspect(devices);
      },
      // No device has the model any more.
      close: () => context.stop(),
      // Devices send to the pool of their own coordinator, and generations to the pool that assigned their replica.
      offered: misrouted,
      withdrawn: misrouted,
      servedAgain: misrouted,
      back: misrouted,
      limitsChanged: misrouted,
      draining: misrouted,
      avoid: misrouted,
      makeRoom: misrouted,
      mayStay: misrouted,
      lacksMemory: misrouted,
      disconnected: misrouted,
      state: misrouted,
      tried: misrouted,
      savedStates: misrouted,
      release: misrouted,
      stays: misrouted,
      adopt: misrouted,
      gone: misrouted,
      stored: misrouted,
      configured: misrouted,
      stage: misrouted,
      foundHead: misrouted,
      startSplit: misrouted,
    };
  },
});

function misrouted(): never {
  throw new GridError('INTERNAL', 'this message belongs to the pool of one coordinator, not to the router');
}
