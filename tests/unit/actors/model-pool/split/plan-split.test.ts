import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { planNew, planRepair } from '#actors/model-pool/split/choose-plan.ts';
import { type PlanRequest, planSplit, type SplitModel, type StageMachine } from '#actors/model-pool/split/plan-split.ts';

/** A layer takes its weight plus one byte per sequence. The head takes `headBytes` more. */
function modelOf(weights: readonly number[], { period = 1, headBytes = 0, excludedLengths = [] as number[] } = {}): SplitModel {
  const readBytesOf = (from: number, to: number): number => weights.slice(from, to).reduce((sum, bytes) => sum + bytes, 0);
  return {
    cuts: [...weights.map((_, layer) => layer).filter((layer) => layer % period === 0), weights.length],
    excludedLengths,
    readBytesOf,
    bytesOf: (from, to, sequences) => readBytesOf(from, to) + sequences * (to - from) + (to === weights.length ? headBytes : 0),
  };
}

function machine(device: string, freeBytes: number, more: Partial<StageMachine & StageMachine['backends'][number]> = {}): StageMachine {
  const { engine = null, bytesPerSecond = 1_000, site = null, avoided = false } = more;
  return { device, site, avoided, backends: [{ engine, freeBytes, bytesPerSecond }] };
}

/** Twelve layers of 10 bytes each, with one sequence. */
const TWELVE = modelOf(Array.from({ length: 12 }, () => 9));

function layersOf(machines: readonly StageMachine[], more: Partial<PlanRequest> = {}): Record<string, number> | undefined {
  const plan = planSplit({ model: TWELVE, machines, count: null, sequences: [1], ...more });
  return plan === null ? undefined : Object.fromEntries(plan.stages.map(({ device, from, to }) => [device, to - from]));
}

const anyModel = fc
  .record({
    weights: fc.array(fc.integer({ min: 1, max: 20 }), { minLength: 2, maxLength: 14 }),
    period: fc.integer({ min: 1, max: 3 }),
    headBytes: fc.nat(30),
    excludedLengths: fc.subarray([2, 5]),
  })
  .map(({ weights, ...options }) => modelOf(weights, options));
const anyBackend = fc.record({
  engine: fc.constantFrom(null, 'cuda' as const, 'metal' as const),
  freeBytes: fc.nat(150),
  bytesPerSecond: fc.integer({ min: 1, max: 1_000 }),
});
const anyMachines = fc
  .array(fc.record({ site: fc.constantFrom(null, 'x'), avoided: fc.boolean(), backends: fc.array(anyBackend, { maxLength: 2 }) }), {
    maxLength: 7,
  })
  .map((machines) => machines.map((one, n) => ({ ...one, device: `m${n}` })));
const anyRequest = fc.record({
  model: anyModel,
  machines: anyMachines,
  count: fc.option(fc.integer({ min: 2, max: 4 })),
  sequences: fc.constant([4, 2, 1]),
});

describe('any plan', () => {
  it('covers each layer once, at permitted cuts, on different machines that have the memory', async () => {
    await fc.assert(
      fc.property(anyRequest, (request) => {
        const { model, machines, count } = request;
        const { stages, sequences } = planSplit(request) ?? {};
        if (stages === undefined || sequences === undefined) return;
        expect([0, ...stages.map(({ to }) => to)]).toEqual([...stages.map(({ from }) => from), model.cuts.at(-1)]);
        expect(new Set(stages.map(({ device }) => device)).size).toBe(count ?? Math.max(2, stages.length));
        for (const { device, from, to, engine, memoryBytes } of stages) {
          expect(model.cuts).toContain(from);
          expect([0, ...model.excludedLengths]).not.toContain(to - from);
          expect(memoryBytes).toBe(model.bytesOf(from, to, sequences));
          const { backends = [] } = machines.find((one) => one.device === device) ?? {};
          expect(backends.some((backend) => backend.engine === engine && backend.freeBytes >= memoryBytes)).toBe(true);
        }
      }),
    );
  });

  it('has the fewest machines that can hold equal layers, and exists whenever they can', async () => {
    const rooms = fc.array(fc.nat(90), { maxLength: 7 });
    await fc.assert(
      fc.property(rooms, fc.nat(25), (free, headBytes) => {
        const holds = (some: readonly number[]): boolean =>
          some.some((_, head) => {
            const layers = some.map((bytes, at) => Math.floor((bytes - (at === head ? headBytes : 0)) / 10));
            return layers.every((count) => count >= 1) && layers.reduce((sum, count) => sum + count, 0) >= 12;
          });
        const subsets = free.reduce<number[][]>((all, bytes) => all.flatMap((some) => [some, [...some, bytes]]), [[]]);
        const fewest = Math.min(...subsets.filter((some) => some.length > 1 && holds(some)).map(({ length }) => length));
        const model = modelOf(
          Array.from({ length: 12 }, () => 9),
          { headBytes },
        );
        const machines = free.map((bytes, n) => machine(`m${n}`, bytes, { bytesPerSecond: 1 + n * 100 }));
        expect(planSplit({ model, machines, count: null, sequences: [1] })?.stages.length ?? Infinity).toBe(fewest);
      }),
    );
  });

  it('is repaired without a change to the stages that remain', async () => {
    await fc.assert(
      fc.property(anyRequest, fc.nat(), (request, choice) => {
        const plan = planSplit(request);
        const lost = plan?.stages[choice % plan.stages.length];
        if (plan === null || lost === undefined) return;
        const spare = machine('spare', lost.memoryBytes);
        const machines = [...request.machines.filter(({ device }) => device !== lost.device), spare];
        const stages = plan.stages.filter((stage) => stage !== lost);
        const repaired = planRepair(
          request,
          machines.map((one) => ({ ...one, cached: [], loaded: null })),
          { ...plan, stages },
        );
        expect(repaired).toMatchObject({ sequences: plan.sequences, stages: expect.arrayContaining(stages) });
        expect(repaired?.stages.map(({ device }) => device)).not.toContain(lost.device);
      }),
    );
  });
});

describe('the planner', () => {
  it('gives equal machines equal shares, and a much faster one all that it holds', () => {
    expect(layersOf([machine('a', 110), machine('b', 70)])).toEqual({ a: 6, b: 6 });
    expect(layersOf([machine('a', 110), machine('b', 90, { bytesPerSecond: 10_000 })])).toEqual({ a: 3, b: 9 });
  });

  it('takes a faster machine in place of a larger one', () => {
    expect(layersOf([machine('a', 100), machine('b', 90), machine('c', 60, { bytesPerSecond: 5_000 })])).toMatchObject({ c: 6 });
  });

  it('stays within one site, even with more machines', () => {
    const machines = [machine('a', 100, { site: 'x' }), ...['b', 'c', 'd'].map((name) => machine(name, 40, { site: 'y' }))];
    expect(layersOf(machines)).toEqual({ b: 4, c: 4, d: 4 });
    expect(layersOf(machines.slice(0, 2))).toEqual({ a: 8, b: 4 });
  });

  it('prefers GPUs of any kind to fewer CPUs, and mixes both if it must', () => {
    const gpus = (['cuda', 'metal', 'vulkan'] as const).map((engine) => machine(engine, 40, { engine, bytesPerSecond: 10_000 }));
    expect(layersOf([machine('a', 100), machine('b', 100), ...gpus])).toEqual({ cuda: 4, metal: 4, vulkan: 4 });
    expect(layersOf([machine('a', 100), ...gpus.slice(0, 1)])).toEqual({ a: 8, cuda: 4 });
  });

  it('uses a machine that its user needs only as a last resort', () => {
    const machines = [machine('a', 100, { avoided: true }), machine('b', 40), machine('c', 40), machine('d', 40)];
    expect(layersOf(machines)).toEqual({ b: 4, c: 4, d: 4 });
    expect(layersOf(machines.slice(0, 3))).toHaveProperty('a');
  });

  it.each([{ site: 'y' }, { site: 'x', avoided: true }])('does not add a machine like %o to save a download', (more) => {
    const stocked = (one: StageMachine, cached: { from: number; to: number }[] = []) => ({ ...one, cached, loaded: null });
    const slow = { site: 'x', bytesPerSecond: 10 };
    // The cached slice leaves more layers than `b` holds.
    const machines = [
      stocked(machine('a', 80, slow), [{ from: 0, to: 5 }]),
      stocked(machine('b', 50, slow)),
      stocked(machine('c', 70, { ...slow, ...more })),
    ];
    const plan = planNew({ model: TWELVE, count: 2, sequences: [1] }, machines);
    expect(plan?.stages.map(({ device }) => device)).toEqual(['a', 'b']);
  });

  it('gives up parallel sequences before it takes another machine', () => {
    const machines = [machine('a', 70), machine('b', 70), machine('c', 70)];
    expect(planSplit({ model: TWELVE, machines, count: null, sequences: [4, 2, 1] })).toMatchObject({ sequences: 2, stages: [{}, {}] });
  });
});
