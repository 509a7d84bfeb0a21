import { gpusInSum } from '#contract/api/gpu-words.ts';
import type { DeviceSummary } from '#contract/api/live.ts';

import type { CellKind } from '../../charts/cell-kinds.ts';
import { deviceWord, glyphOfDevice } from '../../parts/state-glyphs.ts';

/** What the machines of the grid are and do, in sum. Those that are away lend nothing, so only their number counts. */
export interface Fleet {
  readonly devices: number;
  readonly present: number;
  /** Attempts that could run at once, and those that do. */
  readonly slots: number;
  readonly running: number;
  readonly cores: number;
  readonly memoryBytes: number;
  readonly gpus: number;
  readonly gpuBytes: number;
  /** Null when no GPU says. */
  readonly gpuUsedBytes: number | null;
  /** How many are in which state, the busy first and the lost last. */
  readonly states: readonly { readonly kind: CellKind; readonly word: string; readonly cells: number }[];
}

/** Kinds of cells that devices have, in the order in which they are told. */
export const DEVICE_KINDS: readonly CellKind[] = ['agreed', 'idle', 'retrying', 'draining', 'blocked', 'waiting', 'failed'];

export function isHere({ state }: DeviceSummary): boolean {
  return state === 'present' || state === 'draining';
}

/** Machines that were shut out for good are listed, and no part of the grid any more. */
export function fleetOf(listed: readonly DeviceSummary[]): Fleet {
  const devices = listed.filter(({ state }) => state !== 'revoked');
  const here = devices.filter(isHere);
  const sum = (of: (device: DeviceSummary) => number | null): number => here.reduce((total, device) => total + (of(device) ?? 0), 0);
  const gpus = gpusInSum(here.flatMap((device) => device.gpus));
  const states = DEVICE_KINDS.flatMap((kind) => {
    const alike = devices.filter((device) => glyphOfDevice(device) === kind);
    const [first] = alike;
    // One of them may have drained, the others not.
    return first === undefined ? [] : [{ kind, word: deviceWord({ ...first, drained: false }), cells: alike.length }];
  });
  return {
    devices: devices.length,
    present: here.length,
    slots: sum(({ slots }) => slots),
    running: sum(({ running }) => running),
    cores: sum(({ cores }) => cores),
    memoryBytes: sum(({ memoryBytes }) => memoryBytes),
    gpus: here.reduce((total, device) => total + device.gpus.length, 0),
    gpuBytes: gpus?.memoryBytes ?? 0,
    gpuUsedBytes: gpus?.usedBytes ?? null,
    states,
  };
}
