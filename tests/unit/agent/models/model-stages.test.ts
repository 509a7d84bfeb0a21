import { expect, it } from 'vitest';

import { ModelStages, type ModelStagesArgs, type StartStage } from '#agent/models/model-stages.ts';
import { StageStore } from '#agent/models/stage-store.ts';
import type { StageCommand } from '#contract/agent/stage-link.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { SimulatedStage } from '#tests/support/simulated-stage.ts';

it('a head that another pipeline has claimed accepts no completion under the route of the previous one', async () => {
  const host = virtualHost(1);
  const layers = { from: 1, to: 2 };
  const stages = new ModelStages({
    host,
    context: { onStop() {}, pipe() {} },
    gpus: { deviceFor() {} },
    files: { used: async () => {}, fetchSlice: async () => ({ path: '', layers, modelLayers: 2 }) },
    stageStore: new StageStore([]),
    start: async (options: Parameters<StartStage>[0]) => new SimulatedStage(options, {}),
    transfer() {},
    send() {},
    cancelAll() {},
  } as unknown as ModelStagesArgs);
  const spec = { model: 'm', ...layers, isHead: true };
  const load = { type: 'loadStage', stage: 0, spec, slice: { layers, table: { sha256: 'a'.repeat(64) } }, gpus: [], readBytes: 1 };
  const route = (number: number): void => stages.handleCommand({ type: 'routeStages', model: 'm', route: number, stages: [] });

  stages.handleCommand(load as unknown as StageCommand);
  await host.advance(200);
  route(1);
  expect(stages.headOf('m')).toBeDefined();
  stages.handleCommand({ type: 'releaseStage', model: 'm' });
  stages.handleCommand(load as unknown as StageCommand);
  expect(stages.headOf('m')).toBeUndefined();
  route(2);
  expect(stages.headOf('m')).toBeDefined();
});
