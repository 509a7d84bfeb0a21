import { describe, expect, it } from 'vitest';

import type { ModelPoolRef, PoolReport, PoolRoom, ReplicaReport } from '#actors/model-pool/model-pool.protocol.ts';
import { mergedReport, byAvailability, type ReportedPool } from '#actors/model-pool/pool-choice.ts';
import { DEFAULT_SETTINGS } from '#contract/inference/model-settings.ts';

const MODEL = { name: 'm', sha256: 'a'.repeat(64), size: 1, contextSize: 512 };
// Only compared by identity, never called.
const pool = (name: string): ModelPoolRef => ({ name }) as unknown as ModelPoolRef;

const namesOf = (pools: readonly ReportedPool[]): string[] => pools.map((one) => (one.pool as unknown as { name: string }).name);

function report(replicas: readonly Partial<ReplicaReport>[], fitsOn: string[] = [], room: Partial<PoolRoom> = {}): PoolReport {
  const whole = replicas.map((one, i) => ({ device: `d${i}`, state: 'ready' as const, memoryBytes: 1, engine: null, active: 0, ...one }));
  const slots = new Map(whole.filter(({ state }) => state === 'ready').map(({ device }) => [device, 16]));
  const soon = [...fitsOn, ...whole.filter(({ state }) => state !== 'failed').map(({ device }) => device)];
  return {
    model: MODEL, stored: null, needsBytes: null, minBytes: null, settings: DEFAULT_SETTINGS, fitsOn, fitsGpusOf: [], replicas: whole,
    queued: 0, slots: 0, speeds: [], unserved: [], overflow: [],
    room: { usualMs: new Map(), waiting: 0, slots, soon, avoided: [], textOnly: [], ...room },
  }; // prettier-ignore
}

describe('the pools of one model', () => {
  it('are asked in the order in which they can serve', () => {
    const pools = [
      { pool: pool('nothing'), report: report([{ state: 'failed' }]), sent: 0 },
      { pool: pool('could load'), report: report([], ['a machine']), sent: 0 },
      { pool: pool('busy'), report: report([{ active: 6 }, { active: 2 }]), sent: 0 },
      { pool: pool('loads'), report: report([{ state: 'downloading' }]), sent: 0 },
      { pool: pool('less busy'), report: report([{ active: 3 }, { state: 'failed', active: 9 }]), sent: 0 },
    ];
    expect(namesOf(byAvailability(pools, []))).toEqual(['less busy', 'busy', 'loads', 'could load', 'nothing']);
  });

  it('are ordered by free slots, then by queue length per slot', () => {
    const of = (name: string, active: number, slots: number, waiting: number, sent = 0): ReportedPool => ({
      pool: pool(name),
      report: report([{ active }], [], { waiting, slots: new Map([['d0', slots]]) }),
      sent,
    });
    const pools = [
      of('long queue', 1, 1, 3),
      of('queue', 16, 16, 8),
      of('taken since', 0, 1, 0, 1),
      of('free', 15, 16, 0),
      of('idle', 0, 1, 0),
    ];
    expect(namesOf(byAvailability(pools, []))).toEqual(['idle', 'free', 'taken since', 'queue', 'long queue']);
    // A request that excludes this machine finds no replica there.
    const [excluded, other] = [of('excluded', 0, 4, 0), { pool: pool('other'), report: report([{ device: 'd1', active: 9 }]), sent: 0 }];
    expect(namesOf(byAvailability([excluded, other], ['d0']))).toEqual(['other', 'excluded']);
  });

  it('keep their order when they are alike, so that a coordinator prefers its own devices', () => {
    const [mine, theirs] = [pool('mine'), pool('theirs')];
    const same = [mine, theirs].map((one) => ({ pool: one, report: report([{}]), sent: 0 }));
    expect(byAvailability(same, []).map((one) => one.pool)).toEqual([mine, theirs]);
  });

  it('report as one', () => {
    const merged = mergedReport([report([{ device: 'a' }], ['y']), { ...report([{ device: 'b' }], ['x', 'y']), needsBytes: 7 }]);
    expect(merged).toMatchObject({
      model: MODEL,
      stored: null,
      needsBytes: 7,
      fitsOn: ['x', 'y'],
      replicas: [{ device: 'a' }, { device: 'b' }],
    });
    expect(mergedReport([])).toBeNull();
  });
});
