import type { GpuAccess, Sandbox } from '#agent/sandbox/sandbox.ts';

import type { StartEngine } from '../engine.ts';
import { guardFiles } from '../file-guard.ts';
import { hostEnvironment } from '../host-environment.ts';
import { type InferenceHostOptions, LIMITS } from '../host-options.ts';
import { createInferenceHost, type InferenceHost } from '../inference-host.ts';
import { currentIdentity, type SliceFile } from '../model-file.ts';
import { type StageProcess, startStageProcess } from './stage-process.ts';
import type { RouteFailure } from './stage-protocol.ts';

/**
 * One stage of a split model on this machine (decision 0038). The stages form a ring: the head, which has the last layers, turns tokens
 * into rows and sends them to the first stage, and each stage sends its results to the next. A route is one period in which the ring is
 * unchanged and loses no frame.
 */

export interface StageOptions extends Omit<InferenceHostOptions, 'engine' | 'modelPath' | 'file' | 'sha256' | 'adapter' | 'projector'> {
  readonly slice: SliceFile;
  readonly sandbox: Sandbox;
  /** The machine's GPUs. A stage that is loaded on one needs them. */
  readonly gpus?: GpuAccess | undefined;
  /** How long the head waits for the next frame. Default: `limits.silenceMs` per stage, so that a hung stage is noticed by its agent first. */
  readonly routeTimeoutMs?: number | undefined;
  /** Receives the frames for the next stage, in order. */
  onFrame(frame: Uint8Array): void;
  /** The route has ended, and nothing is computed until the head gets another. The stage keeps its weights. */
  onRouteFailure(failure: RouteFailure): void;
}

/** The parts of a stage that face the ring. They do nothing unless its process is running. */
export interface StageRing {
  /** Takes a frame from the previous stage. */
  receive(frame: Uint8Array): void;
  /**
   * Tells the head to start a route. The stages forget their caches, and running generations are read again and continue. A head waits for
   * its first route, unless it has all layers.
   *
   * @param route higher than any that one of the stages has seen
   * @param stages their number, with the head
   */
  reroute(route: number, stages: number): void;
  /** Tells the head to end its route. Generations wait for the next one without a deadline, and can be cancelled. */
  hold(): void;
}

export interface Stage extends StageRing {
  /** Loads and unloads the stage. Only the head takes generations and tasks. */
  readonly model: InferenceHost;
}

export function createStage(options: StageOptions): Stage {
  const { start, ...ring } = stageEngine(options);
  return { ...ring, model: createInferenceHost({ ...options, modelPath: null, engine: start }) };
}

type EngineOptions = Omit<StageOptions, 'name' | 'log' | 'contextSize' | 'sequences' | 'onState'>;

/** A stage as an engine. The ring's methods go to the process that `start` started last. */
export function stageEngine(options: EngineOptions): StageRing & { readonly start: StartEngine } {
  const limits = { ...LIMITS, ...options.limits };
  const { gpus, isDedicated = false } = options;
  let current: StageProcess | undefined;
  return {
    start(events, visible) {
      const environment = hostEnvironment(options.environment ?? process.env, visible);
      const { path, identity = currentIdentity(path) } = options.slice;
      const guarded = guardFiles(events, [{ path, identity }]);
      const onFrame = (frame: Uint8Array): void => (guarded.mayDeliver() ? options.onFrame(frame) : undefined);
      return (current = startStageProcess({ ...options, gpus, isDedicated, environment, limits, onFrame }, guarded));
    },
    receive: (frame) => current?.receive(frame),
    reroute: (route, stages) =>
      current?.command({ type: 'reroute', route, stages, timeoutMs: options.routeTimeoutMs ?? stages * limits.silenceMs }),
    hold: () => current?.command({ type: 'hold' }),
  };
}
