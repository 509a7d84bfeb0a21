import { ASK } from '#actors/ask-deadlines.ts';
import type { ModelsRef } from '#actors/model-pool/model-pool.protocol.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import { GridError } from '#runtime/errors.ts';

import type { GenerationArgs } from './generation-args.ts';
import { generationActor } from './generation.actor.ts';
import { largestServersOf, smallerContextsOf } from './server-contexts.ts';

export interface RevivedArgs extends Omit<GenerationArgs, 'pool' | 'modelFile' | 'revived'> {
  readonly revived: Omit<NonNullable<GenerationArgs['revived']>, 'pool'>;
  /** `models` covers all coordinators; `localModels` covers only this one, to which the device is connected. */
  readonly models: ModelsRef;
  readonly localModels: ModelsRef;
}

/** A generation that an earlier coordinator started. The device's replayed messages wait in the mailbox until the model's pool is found. */
export const revivedGenerationActor = defineActor({
  protocol: generationActor.protocol,
  mailbox: { capacity: 65_536 },
  async start(context, args: RevivedArgs) {
    const { models, localModels, model, revived, sink } = args;
    /** Cancels the attempt on the device, reports the error to the stream's reader, and fails the start of this actor. */
    function giveUp(error: GridError): never {
      revived.ref.cancelGeneration(revived.note.attempt);
      sink.failed(error);
      throw error;
    }
    const asked = Promise.all([models.find(model, ASK), localModels.find(model, ASK)]);
    const [found, local] = await asked.catch(() =>
      giveUp(new GridError('UNREACHABLE', `no coordinator could locate model ${model}`, { fix: 'send the request again' })),
    );
    const drafts = found?.settings?.drafts !== false;
    const { file } = revived.note;
    // A different model file cannot continue from the tokens generated so far.
    if (found?.model.sha256 === file && local?.model.sha256 === file)
      return generationActor.start(context, {
        ...args,
        pool: found.pool,
        modelFile: file,
        drafts,
        largestOn: largestServersOf(found),
        smallerContexts: smallerContextsOf(found),
        revived: { ...revived, pool: local.pool },
      });
    return giveUp(new GridError('NOT_FOUND', `model ${model} was deleted or replaced`));
  },
});
