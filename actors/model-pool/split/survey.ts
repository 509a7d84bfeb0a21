import { permits } from '#contract/inference/model-settings.ts';
import { deviceMayHave, haveSamePools, NO_RULES } from '#contract/pools/pool-rules.ts';

import type { HostQuery, ModelPoolRef, ServingDevice, StageHost } from '../model-pool.protocol.ts';
import { candidatesOf } from './choose-plan.ts';

const ASK = { timeoutMs: 1_000 };

/** Asks this coordinator's most suitable devices how much memory they have for a stage of a model. One that does not reply is left out. */
export async function surveyHosts(serving: Iterable<ServingDevice>, pool: ModelPoolRef, query: HostQuery): Promise<StageHost[]> {
  const { model, table, limits, scope, devicePools, include, claimant } = query;
  const permitted = [...serving].filter(
    (device) =>
      permits(limits, device) &&
      (scope === undefined || deviceMayHave(device.rules ?? NO_RULES, device, scope)) &&
      (devicePools === undefined || haveSamePools(devicePools, device.pools)),
  );
  const asked = candidatesOf(permitted, ({ device, stages, draining, avoided }) =>
    include.includes(device) || stages?.includes(model) === true ? 3 : draining ? 0 : avoided ? 1 : 2,
  );
  const hosts = asked.map(async ({ device, name, ref, site = null, trusted = false, pools = [], avoided, draining, bar }) => {
    const capacity = await ref.stageCapacity({ model, table, claimant }, ASK).catch(() => null);
    return capacity === null
      ? []
      : [{ device, name, ref, pool, site, trusted, pools, avoided, draining: draining || bar !== undefined, ...capacity }];
  });
  return (await Promise.all(hosts)).flat();
}
