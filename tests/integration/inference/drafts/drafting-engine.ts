import { randomUUID } from 'node:crypto';
import path from 'node:path';

import { onTestFinished } from 'vitest';

import type { GenerationEnd, LoadOptions } from '#agent/inference/host-protocol.ts';
import { startEngine } from '#agent/inference/llama-cpp/engine.ts';
import { Evaluating } from '#agent/inference/llama-cpp/evaluating.ts';
import { Generations } from '#agent/inference/llama-cpp/generations.ts';
import type { LoadedModel } from '#agent/inference/llama-cpp/loaded-model.ts';
import { SavedStates } from '#agent/inference/llama-cpp/saved/saved-states.ts';
import type { GenerationOutcome } from '#agent/inference/running-generations.ts';
import type { DraftCounts } from '#contract/inference/drafts.ts';
import type { GenerationRequest, TokenLogprob } from '#contract/inference/generation.ts';
import type { ModelTask } from '#contract/inference/model-task.ts';
import type { SavedUse } from '#contract/inference/saved-states.ts';
import { realHost } from '#runtime/host.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { spell } from '#tests/support/gguf/tiny-vocabulary.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const LETTERS = spell('abc');

/** Makes a model with random weights choose among three letters, so that a lookup always has a guess, and is often wrong. */
export const FEW_LETTERS = LETTERS.map((token) => ({ token, bias: 60 }));
/** It has every pair of them. */
export const PROMPT = spell('aabacbbcca');

export interface Completed {
  readonly ids: number[];
  readonly logprobs: TokenLogprob[];
  readonly text: string;
  readonly end: GenerationEnd;
}

export interface DraftingOptions {
  readonly write?: (file: string) => void;
  readonly contextSize?: number;
  readonly sequences?: number;
  readonly device?: Pick<LoadOptions, 'gpu' | 'batchSize'>;
  /** Replaces parts of the loaded model. */
  readonly change?: (loaded: LoadedModel) => Partial<LoadedModel>;
}

/** Gives every step a draft of this length, whatever it promises. */
export function draftsOf(length: number, loaded: LoadedModel): Pick<LoadedModel, 'roundsFor'> {
  return {
    roundsFor(work) {
      const rounds = loaded.roundsFor(work);
      return {
        piecesOf: (tokens) => rounds.piecesOf(tokens),
        piecesBeforeAnswer: (tokens) => rounds.piecesBeforeAnswer(tokens),
        take: (rows, step, alone) => rounds.take(rows, step, alone),
        takeFirst: (step) => rounds.takeFirst(step),
        takeDraft: ({ room }, step) => rounds.take(1, () => step(Math.min(length, room))),
      };
    },
  };
}

/** The built-in engine in this process. Its clock stands still, so the lengths of drafts do not depend on the machine. */
export async function draftingEngine(options: DraftingOptions = {}) {
  const { write = writeTinyLlama, contextSize = 1_024, sequences = 3, device = { gpu: false }, change } = options;
  const modelPath = path.join(await temporaryFolder('drafts'), 'tiny.gguf');
  write(modelPath);
  const real = realHost();
  const host = { ...real, clock: { now: () => 0, wall: () => 0 } };
  const seen = { batches: 0 };
  const evaluating = new Evaluating(host, () => {});
  evaluating.batch = () => void (seen.batches += 1);
  const engine = await startEngine(device.gpu, { host, evaluating, log() {}, grown() {}, onLoadProgress() {} });
  const whole = await engine.load({ modelPath, contextSize, sequences, threads: 1, ...device, overheadBytes: 0 });
  const loaded: LoadedModel = { ...whole, ...change?.(whole) };
  const running = new Map<string, { ids: number[]; logprobs: TokenLogprob[]; text: string; resolve(end: GenerationEnd): void }>();
  const savedUse: Partial<SavedUse & { ownBytes: number }> = {};
  const saved = new SavedStates((use, ownBytes) => Object.assign(savedUse, use, { ownBytes }));
  const gaps: number[] = [];
  const generations = new Generations({
    saved,
    host,
    loaded,
    evaluating,
    send(message) {
      const output = 'id' in message ? running.get(message.id) : undefined;
      if (message.type === 'ended') output?.resolve(message.end);
      if (message.type === 'values') gaps.push(...(message.values.gaps ?? []));
      if (message.type !== 'tokens' || output === undefined) return;
      output.ids.push(...message.ids);
      output.logprobs.push(...(message.logprobs ?? []));
      output.text += message.text;
    },
  });
  onTestFinished(async () => {
    await generations.drain();
    saved.setBudget(0);
    await whole.dispose();
    await engine.dispose();
  });

  async function complete(request: GenerationRequest, drafts: boolean, likelihoods = false, tenant?: string): Promise<Completed> {
    const id = randomUUID();
    const { promise, resolve } = Promise.withResolvers<GenerationEnd>();
    const output = { ids: [], logprobs: [], text: '', resolve };
    running.set(id, output);
    generations.enqueue({ id, request, drafts, likelihoods, tenant, credit: Infinity });
    const end = await promise;
    running.delete(id);
    if (end.outcome === 'failed') throw new Error(end.reason);
    return { ids: output.ids, logprobs: output.logprobs, text: output.text, end };
  }

  /** Returns the gaps of an audit that uses no cached tokens. Only one may run at a time. */
  async function audit(task: Extract<ModelTask, { kind: 'audit' }>): Promise<number[]> {
    const id = randomUUID();
    const { promise, resolve } = Promise.withResolvers<GenerationEnd>();
    running.set(id, { ids: [], logprobs: [], text: '', resolve });
    generations.enqueue({ id, task, tenant: id });
    const end = await promise;
    running.delete(id);
    if (end.outcome === 'failed') throw new Error(end.reason);
    return gaps.splice(0);
  }
  const cancelAll = (): void => running.forEach((_, id) => generations.cancel(id));
  /** @param index counts the open requests in their order of arrival */
  const cancel = (index: number): void => generations.cancel([...running.keys()][index] ?? '');
  return { complete, audit, cancel, cancelAll, seen, loaded, saved, savedUse };
}

export function countsOf({ end }: { readonly end: GenerationEnd | GenerationOutcome }): DraftCounts {
  return (end.outcome === 'failed' ? undefined : end.drafts) ?? { proposed: 0, accepted: 0 };
}
