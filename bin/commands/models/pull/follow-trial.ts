import { listenerOf, type Progress } from '#bin/terminal/progress.ts';
import { hasPassed, problemsOf } from '#contract/inference/model-trial.ts';
import type { ModelReport } from '#contract/inference/models.ts';
import { GridError } from '#runtime/errors.ts';
import { follow } from '#sdk/client/follow.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';

import { arrivalsOf, listedModel } from '../load-model.ts';

/** After this time without progress the pull ends, and the trial continues on the grid. */
const STALL_MS = 30_000;

/**
 * Has a pulled model loaded if a machine can hold it now, and waits for its trial: the grid's test that it loads and answers.
 *
 * @throws GridError MODEL_FAILED if the model does not load or answer
 */
export async function followTrial(client: GridClient, pulled: ModelReport, progress: Progress): Promise<ModelReport> {
  const { name, trial, fitsOn } = pulled;
  if (trial === undefined || fitsOn.length === 0) return pulled;
  if (hasPassed(trial, 'answer') !== true) {
    await client.modelAction(name, 'load', { forTrial: true }).catch((error: unknown) => {
      if (!(error instanceof GridError)) throw error;
    });
  }
  // A replica with a `reason` is waiting for memory, and the pull does not wait for it.
  const stepOf = (now: ModelReport): string | undefined =>
    now.trial?.isRunning
      ? `checking its ${now.trial.results.length > 1 ? 'images' : 'answers'}`
      : arrivalsOf(now.replicas.filter(({ reason }) => reason === undefined))[0];
  let last = { step: stepOf(pulled), at: performance.now() };
  const isOver = (now: ModelReport): boolean => {
    const step = stepOf(now);
    if (step !== last.step) last = { step, at: performance.now() };
    return step === undefined || performance.now() - last.at > STALL_MS;
  };
  const listener = listenerOf(progress, (now: ModelReport) => `trial of ${name}: ${stepOf(now) ?? 'ended'}`);
  const model = await follow(() => listedModel(client, name), isOver, listener);
  const problem = model.trial && problemsOf(name, model.trial).find(({ isFatal }) => isFatal);
  if (problem) throw new GridError('MODEL_FAILED', `the file is stored, but ${problem.message}`, { fix: problem.fix });
  return model;
}
