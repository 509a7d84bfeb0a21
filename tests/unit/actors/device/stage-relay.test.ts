import { describe, expect, it } from 'vitest';

import type { Routes } from '#actors/audit/answers.protocol.ts';
import { namesItsStages } from '#actors/audit/split-audit.ts';
import { DeviceStages, type DeviceStagesArgs } from '#actors/device/models/device-stages.ts';
import { OpenGenerations } from '#actors/device/models/open-generations.ts';
import type { StageEvent } from '#actors/device/models/stage.protocol.ts';
import { MAX_HEAD_FRAMES } from '#actors/device/models/stage-route.ts';
import type { ToAgent } from '#contract/agent/agent-link.ts';
import { type StageMessage, STAGES, type StageSpec } from '#contract/agent/stage-link.ts';
import { FrameWriter } from '#contract/inference/stage-frame.ts';

import { anybody } from './scene.ts';

const CLAIM = { model: 'm', pipeline: 'p' };

function frameOf(route: number, width = 1): Uint8Array {
  const batch = { segments: [{ sequence: 0, position: 0, rows: 1, checkpoint: false }], rows: new Float32Array(width) };
  return new FrameWriter(route, width).framesOf(batch)[0] as Uint8Array;
}

/** A ready stage without a route, whose agent reads no commands. */
function relay(isHead = false) {
  const spec: StageSpec = { model: 'm', sha256: 'a'.repeat(64), from: 0, to: 1, isHead, contextSize: 512, sequences: 1, kvCache: 'f16' };
  const unsent: ToAgent[] = [];
  const events: StageEvent[] = [];
  const forwarded: unknown[] = [];
  const stages = new DeviceStages({
    devicePools: () => [],
    context: anybody({ clock: { now: () => 0 }, watch: () => () => {}, answerLater: (start: (reply: never) => void) => start(anybody()) }),
    device: 'device',
    hello: { capabilities: { features: [STAGES], gpus: [] }, stages: { loaded: [{ spec, memoryBytes: 1, gpus: [], route: 0 }] } },
    models: { shareLedger: () => ({ memory: anybody(), memoryPools: [] }) },
    command: (message: ToAgent) => unsent.push(message) > 0,
    withdraw: (wanted: (message: ToAgent) => boolean) => unsent.some(wanted) && unsent.splice(unsent.findIndex(wanted), 1).length > 0,
    condition: () => ({ avoided: false, draining: false, isDisconnected: false }),
    rerouted() {},
    changed() {},
    announce() {},
  } as unknown as DeviceStagesArgs);
  const handlers = stages.handlers();
  const fromAgent = (message: StageMessage): void => stages.fromAgent(message, () => {});
  const pool = anybody({ stage: ({ event }: { event: StageEvent }) => event.type !== 'status' && events.push(event) });
  void handlers.reserveStage({ spec, pool, pipeline: CLAIM.pipeline, bytes: 1 });
  fromAgent({ type: 'stageState', stage: 0, state: 'ready', memoryBytes: 1 });
  return {
    events,
    forwarded,
    fromAgent,
    unsentFrames: () => unsent.filter(({ type }) => type === 'frame').length,
    route: (route: number) =>
      void handlers.routeStage({ ...CLAIM, route, next: anybody({ stageFrame: () => forwarded.push(route) }), stages: [] }),
    receive: (route: number, width = 1, pipeline = CLAIM.pipeline) =>
      void handlers.stageFrame({ ...CLAIM, pipeline, route, frame: frameOf(route, width) }),
    send: (route: number) => fromAgent({ type: 'frame', stage: 0, frame: frameOf(route) }),
  };
}

describe('the relay of frames', () => {
  it('passes no frame to or from a stage outside the route', () => {
    const stage = relay(true);
    stage.receive(1);
    stage.send(1);
    stage.route(2);
    stage.receive(1);
    stage.receive(2, 1, 'another pipeline');
    stage.send(1);
    expect([stage.unsentFrames(), stage.forwarded]).toEqual([0, []]);
  });

  it.each([
    { isHead: false, allowed: 1 },
    { isHead: true, allowed: 1 + MAX_HEAD_FRAMES },
  ])('does not let a stage flood the next device with tiny frames: %o', ({ isHead, allowed }) => {
    const stage = relay(isHead);
    stage.route(1);
    stage.receive(1, 10_000);
    for (let n = 0; n < 1_000; n++) stage.send(1);
    expect(stage.forwarded).toHaveLength(allowed);
    expect(stage.events).toEqual([{ type: 'failed', reason: expect.stringContaining('flow control') }]);
  });

  it('does not accumulate the frames of old routes for a slow agent', () => {
    const stage = relay();
    for (const route of [1, 2, 3]) {
      stage.route(route);
      stage.receive(route);
      stage.receive(route);
    }
    expect(stage.unsentFrames()).toBe(2);
  });

  it('does not let a stage blame others for a failure that it cannot have observed', () => {
    const stage = relay();
    const report = (route: number, code: 'BAD_FRAME' | 'ROUTE_SILENT'): void =>
      stage.fromAgent({ type: 'routeFailed', stage: 0, route, code, reason: '' });
    report(1, 'BAD_FRAME');
    stage.route(2);
    report(2, 'ROUTE_SILENT');
    report(2, 'BAD_FRAME');
    expect(stage.events).toMatchObject([{ route: 2, code: 'BAD_FRAME' }]);
  });
});

describe('the receipt of a revived completion', () => {
  const signed = [0, 1].map((from) => ({ device: `device-${from}`, from, to: from + 1 }));

  it.each([
    ['a head that has been unloaded since', undefined, signed],
    ['a whole replica beside an unused head', [], undefined],
  ])('is not refused if it comes from %s', (_, route, stages) => {
    const open = new OpenGenerations({
      allows: () => true,
      onUse() {},
      routeOf: () => route,
      watch: () => () => {},
      after() {},
      now: () => 0,
    });
    const ends: { routes?: Routes }[] = [];
    open.add('generation', { owner: anybody({ ended: (end: object) => ends.push(end) }), scope: { tenant: 'acme' } }, 'm');
    open.report({ type: 'generationEnded', generation: 'generation', outcome: 'stop', receipt: { statement: { stages } } } as never);
    expect(ends.map(({ routes }) => namesItsStages(stages, routes))).toEqual([true]);
  });
});
