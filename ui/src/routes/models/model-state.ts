import type { ModelKind } from '#contract/inference/model-kind.ts';
import type { ServerReport } from '#contract/inference/model-server.ts';
import { problemsOf } from '#contract/inference/model-trial.ts';
import type { ModelReport, PullReport } from '#contract/inference/models.ts';
import { layersText, type StagePlacement } from '#contract/inference/split-plan.ts';

import type { CellKind } from '../../charts/cell-kinds.ts';
import { bytes, count, counted, DASH, percent } from '../../parts/format.ts';
import type { ShownRequest } from '../playground/request-code.ts';

export type Replica = ModelReport['replicas'][number];

export interface StateLabel {
  readonly kind: CellKind;
  readonly text: string;
}

export function isArriving({ state }: Replica): boolean {
  return state === 'downloading' || state === 'loading';
}

/** Whether the replica takes memory on its device, or is about to. */
export function isLoaded(replica: Replica): boolean {
  return replica.state === 'ready' || isArriving(replica);
}

export function replicaState(replica: Replica): StateLabel {
  const { state, progress } = replica;
  if (isArriving(replica)) return { kind: 'running', text: progress === undefined ? state : `${state} ${percent(progress, 1)}` };
  if (state === 'offered') return { kind: 'idle', text: 'not loaded' };
  return { kind: state === 'failed' ? 'failed' : 'agreed', text: state };
}

const SERVER_STATES: Readonly<Record<ServerReport['state'], StateLabel>> = {
  stopped: { kind: 'idle', text: 'starts on first request' },
  waiting: { kind: 'blocked', text: 'waiting to start' },
  starting: { kind: 'running', text: 'starting' },
  ready: { kind: 'agreed', text: 'ready' },
  failed: { kind: 'failed', text: 'its server has failed' },
};

export function modelState({ replicas, stored, fitsOn, split, name, trial, server }: ModelReport): StateLabel {
  const ready = replicas.filter(({ state }) => state === 'ready');
  const devices = counted(ready.flatMap(placementsOf).length, 'device');
  if (ready.length > 0)
    return { kind: 'agreed', text: `${ready.some(({ stages }) => stages !== undefined) ? 'split over' : 'ready on'} ${devices}` };
  if (server !== undefined) return SERVER_STATES[server.state];
  const arriving = replicas.find(isArriving);
  if (arriving !== undefined) return replicaState(arriving);
  if (
    (trial && problemsOf(name, trial).some(({ isFatal }) => isFatal)) ||
    (replicas.length > 0 && replicas.every(({ state }) => state === 'failed'))
  )
    return { kind: 'failed', text: 'could not be loaded' };
  if (replicas.length > 0 || (stored && fitsOn.length > 0) || split?.stages) return { kind: 'idle', text: 'loads on first request' };
  return { kind: 'blocked', text: stored ? 'fits on no device' : 'no device offers it' };
}

/** The part of a replica that lies on one device. */
export interface Placement {
  readonly device: string;
  /** The engine and the memory; empty while neither is known. */
  readonly detail: string;
}

export function placementsOf({ device, state, engine, memoryBytes, cpuBytes = 0, stages = [] }: Replica): Placement[] {
  if (stages.length > 0)
    return stages.map((stage) => ({
      device: stage.device,
      detail: `${stageText(stage)}${stage.state === 'ready' ? '' : `, ${stage.state}`}`,
    }));
  // The grid does not know the memory of an upstream or a model server.
  if (state !== 'ready' || memoryBytes === 0) return [{ device, detail: '' }];
  const beside = engine !== null && cpuBytes > 0 ? `, and ${bytes(cpuBytes)} of main memory` : '';
  return [{ device, detail: `${engine ?? 'CPU'}, ${bytes(memoryBytes)}${beside}` }];
}

export function stageText(stage: StagePlacement): string {
  return `${layersText(stage)}, ${stage.engine ?? 'CPU'}, ${bytes(stage.memoryBytes)}`;
}

export function fileBytesOf({ size, adapter, projector }: ModelReport): number {
  return size + (adapter?.size ?? 0) + (projector?.size ?? 0);
}

/** From the fewest sequences to the usual number. */
export function needsText({ minBytes, needsBytes }: Pick<ModelReport, 'minBytes' | 'needsBytes'>): string {
  return [...new Set([bytes(minBytes ?? needsBytes), bytes(needsBytes)])].join(' to ');
}

export function speedText(tokensPerSecond: number | null): string {
  if (tokensPerSecond === null) return DASH;
  return tokensPerSecond < 99.95 ? tokensPerSecond.toFixed(1) : count(Math.round(tokensPerSecond));
}

export function isPulling({ state }: PullReport): boolean {
  return state === 'downloading' || state === 'checking';
}

const EXAMPLES: Readonly<Record<ModelKind, ShownRequest>> = {
  chat: { path: 'chat/completions', body: { messages: [{ role: 'user', content: 'Hello' }] } },
  text: { path: 'completions', body: { prompt: 'Hello', max_tokens: 64 } },
  embeddings: { path: 'embeddings', body: { input: 'Hello' } },
  rerank: { path: 'rerank', body: { query: 'Where is it warm?', documents: ['Oslo has snow.', 'Cairo has sun.'] } },
  transcription: { path: 'audio/transcriptions', body: {} },
};

/** A request that a model of this kind accepts. */
export function exampleRequest(model: string, kind: ModelKind): ShownRequest {
  const { path, body } = EXAMPLES[kind];
  return { path, body: { model, ...body } };
}
