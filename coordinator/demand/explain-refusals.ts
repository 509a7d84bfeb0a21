import { ASK } from '#actors/ask-deadlines.ts';
import type { ModelPoolRef, RequestScope } from '#actors/model-pool/model-pool.protocol.ts';
import type { GatewayArgs } from '#gateway/context.ts';
import type { Host } from '#runtime/actor/host.ts';
import { pause } from '#runtime/actor/pause.ts';
import { GridError } from '#runtime/errors.ts';
import type { Store } from '#store/store.ts';

import type { PoolDemand } from './pool-demand.ts';
import { waitingRequests } from './waiting-work.ts';

type Generate = GatewayArgs['generate'];

/** Equal requests share an explanation for this long, and none waits longer for it. */
const SHARED_MS = 1_000;

/** Adds to the error of a model request that lacks a machine whether sleeping machines are being woken, or new ones started. */
export function explainingRefusals(generate: Generate, demand: PoolDemand, store: Store, host: Host): Generate {
  const texts = new Map<string, Promise<string | undefined>>();

  async function read(pool: ModelPoolRef, scope: RequestScope): Promise<string> {
    const [report, rules] = await Promise.all([pool.report(undefined, ASK), store.poolRules()]);
    const unserved = report.unserved.filter((one) => JSON.stringify(one.scope) === JSON.stringify(scope));
    const [work] = await waitingRequests(store, { ...report, unserved, overflow: [] });
    if (work === undefined || rules.admitted.size === 0) return '';
    const wait = await demand.explain({ status: 'unplaceable', reason: 'pool', text: '' }, work, rules, await store.listDevices());
    return wait.status === 'waiting' ? `; ${wait.text}` : wait.text;
  }

  return (args) => {
    const { model, pool, usage, tenant = usage.tenant, pools, deviceLimits: limits, sink } = args;
    function failed(refusal: GridError): void {
      const { code, message, fix = 'try again' } = refusal;
      if (code !== 'UNREACHABLE' || args.isProbe === true) return sink.failed(refusal);
      const key = JSON.stringify([model, tenant, pools, limits]);
      if (!texts.has(key)) {
        const expired = pause(host, SHARED_MS).then(() => void texts.delete(key));
        texts.set(key, Promise.race([read(pool, { tenant, pools, limits }).catch(() => ''), expired]));
      }
      void texts.get(key)?.then((text) => sink.failed(text ? new GridError(code, message + text, { fix }) : refusal));
    }
    return generate({ ...args, sink: { ...sink, failed } });
  };
}
