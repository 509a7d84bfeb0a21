import { randomUUID } from 'node:crypto';

import { expect, onTestFinished } from 'vitest';

import type { ModelState } from '#agent/inference/host-options.ts';
import type { TaskValues } from '#agent/inference/host-protocol.ts';
import type { GenerationHandle } from '#agent/inference/engine-client.ts';
import type { InferenceHost } from '#agent/inference/inference-host.ts';
import type { SliceFile } from '#agent/inference/model-file.ts';
import type { GenerationOutcome } from '#agent/inference/running-generations.ts';
import type { RouteFailure } from '#agent/inference/stages/stage-protocol.ts';
import { createStage, type Stage, type StageOptions } from '#agent/inference/stages/stage.ts';
import { findSandbox } from '#agent/sandbox/find-sandbox.ts';
import type { GenerationRequest, TokenLogprob } from '#contract/inference/generation.ts';
import type { ModelTask } from '#contract/inference/model-task.ts';
import { realHost } from '#runtime/host.ts';
import { writeSlices } from '#tests/support/gguf/slices.ts';
import { logRecord } from '#tests/support/log-record.ts';

export const { sandbox } = await findSandbox();

/** The stages of one model as processes of this machine. The last is the head. */
export interface Ring {
  readonly slices: readonly SliceFile[];
  readonly stages: readonly Stage[];
  readonly head: Stage;
  readonly failures: (RouteFailure & { readonly stage: number })[];
  readonly states: [stage: number, state: ModelState, reason: string | undefined][];
  /** Gets each frame on its way to a stage. By default it calls `deliver`. */
  relay: (frame: Uint8Array, to: number, deliver: (frame: Uint8Array) => void) => void;
  /** Starts the next route. */
  reroute(): void;
}

export async function startRing(modelPath: string, cuts: readonly number[], options: Partial<StageOptions> = {}): Promise<Ring> {
  const slices = await writeSlices(modelPath, cuts);
  let route = 0;
  const stages = slices.map((slice, index): Stage => {
    const to = (index + 1) % slices.length;
    return createStage({
      host: realHost(), name: 'tiny', log: logRecord(), contextSize: 1024, sequences: 2, threads: 1, isDedicated: true, sandbox, ...options, slice,
      onState: (state, _bytes, reason) => ring.states.push([index, state, reason]),
      onFrame: (frame) => ring.relay(frame, to, (delivered) => stages[to]?.receive(delivered)),
      onRouteFailure: (failure) => ring.failures.push({ ...failure, stage: index }),
    }); // prettier-ignore
  });
  const ring: Ring = {
    slices,
    stages,
    head: stages.at(-1) as Stage,
    failures: [],
    states: [],
    relay: (frame, _to, deliver) => deliver(frame),
    reroute: () => ring.head.reroute(++route, stages.length),
  };
  onTestFinished(async () => void (await Promise.all(stages.map(({ model }) => model.unload()))));
  await Promise.all(stages.map(({ model }) => model.load()));
  ring.reroute();
  return ring;
}

export interface Completion {
  readonly handle: GenerationHandle;
  readonly ids: number[];
  readonly logprobs: TokenLogprob[];
  text: string;
  readonly ended: Promise<GenerationOutcome>;
}

/** Grants credit for each token, and checks that none is lost or repeated. */
export function complete(model: InferenceHost, request: GenerationRequest, drafts = false): Completion {
  const { promise: ended, resolve } = Promise.withResolvers<GenerationOutcome>();
  const first = request.resume?.tokens.length ?? 0;
  const handle = model.generate(
    { generation: randomUUID(), request, likelihoods: true, drafts },
    {
      tokens(from, ids, text, logprobs = []) {
        expect(from).toBe(first + completion.ids.length);
        completion.ids.push(...ids);
        completion.logprobs.push(...logprobs);
        completion.text += text;
        handle.credit(ids.length);
      },
      ended: resolve,
    },
  );
  const completion: Completion = { handle, ids: [], logprobs: [], text: '', ended };
  return completion;
}

/** Everything that a completion reports. */
export async function resultOf(model: InferenceHost, request: GenerationRequest, drafts = false) {
  const completion = complete(model, request, drafts);
  const outcome = await completion.ended;
  return { outcome, ids: completion.ids, text: completion.text, logprobs: completion.logprobs };
}

export function compute(model: InferenceHost, task: ModelTask): Promise<{ outcome: GenerationOutcome; values: TaskValues[] }> {
  return new Promise((resolve) => {
    const values: TaskValues[] = [];
    model.compute(
      { generation: randomUUID(), task },
      { tokens() {}, values: (more) => values.push(more), ended: (outcome) => resolve({ outcome, values }) },
    );
  });
}
