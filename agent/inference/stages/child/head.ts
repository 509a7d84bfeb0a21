import type { Host } from '#runtime/actor/host.ts';

import type { FromHost, LoadOptions } from '../../host-protocol.ts';
import { DraftPlanner } from '../../llama-cpp/drafts/draft-planner.ts';
import { Evaluating } from '../../llama-cpp/evaluating.ts';
import { Generations } from '../../llama-cpp/generations.ts';
import type { LoadedModel, ModelText } from '../../llama-cpp/loaded-model.ts';
import { BATCH_SIZE, promptPieces, type GenerationRounds } from '../../llama-cpp/rounds.ts';
import type { ToStage } from '../stage-protocol.ts';
import type { RingOutlet } from './inner-stage.ts';
import type { Libllama } from './libllama.ts';
import type { LoadedSlice } from './loaded-slice.ts';
import { NativeSampler } from './native-sampler.ts';
import { PipelineSequence, HeadPipeline, type Scheduling } from './pipeline.ts';
import { stageSequence } from './stage-sequence.ts';
import { openTokenEmbeddings } from './token-embeddings.ts';

export { openVocabulary } from '../../llama-cpp/text/open-vocabulary.ts';

export interface HeadOptions extends RingOutlet {
  readonly host: Host;
  readonly lib: Libllama;
  readonly slice: LoadedSlice;
  readonly text: ModelText;
  readonly options: LoadOptions;
  readonly hasAllLayers: boolean;
  readonly heartbeatMs: number;
  send(message: FromHost): void;
}

export type HeadCommand = Exclude<ToStage, { type: 'load' | 'unload' | 'threads' }>;

export interface Head {
  receive(frame: Uint8Array): void;
  command(command: HeadCommand): void;
  /** Cancels all generations, and resolves when they have ended. */
  drain(): Promise<void>;
}

/**
 * Creates the head: the last stage of a model that is split over a ring of machines. It runs the same generations and tasks as a whole
 * model, on sequences that span all stages.
 */
export function createHead(head: HeadOptions): Head {
  const { host, lib, options, hasAllLayers, heartbeatMs } = head;
  const send = (message: FromHost): void => head.send(message);
  const evaluating = new Evaluating(host, (count, computes) => send({ type: 'tick', evaluating: count, computes }));
  const embed = hasAllLayers ? undefined : openTokenEmbeddings(lib, options.modelPath);
  const pipeline = new HeadPipeline({ ...head, embed, onBatch: () => evaluating.batch() });
  const loaded = splitModel(head, pipeline, evaluating, () => generations.running);
  const generations: Generations = new Generations({ host, loaded, evaluating, send });

  // Report progress while the head waits for other stages, so that it does not count as hung. That wait has its own deadline.
  (function reportWaiting(): void {
    if (generations.running > 0 && pipeline.isWaitingForRing) evaluating.batch();
    host.scheduler.after(heartbeatMs, reportWaiting);
  })();

  return {
    receive: (frame) => pipeline.receive(frame),
    command(command) {
      if (command.type === 'reroute') pipeline.reroute(command.route, command.stages, command.timeoutMs);
      else if (command.type === 'hold') pipeline.hold();
      else if (command.type === 'credit') generations.credit(command.id, command.tokens);
      else if (command.type === 'cancel') {
        generations.cancel(command.id);
        pipeline.poll();
      } else generations.enqueue(command);
    },
    drain() {
      // The other stages may be gone already.
      pipeline.hold();
      return generations.drain();
    },
  };
}

/** @param running the number of generations and tasks that have a sequence */
function splitModel(head: HeadOptions, pipeline: HeadPipeline, evaluating: Evaluating, running: () => number): LoadedModel {
  const { host, lib, slice, text, options } = head;
  const { sequences, contextSize } = options;
  const sampler = new NativeSampler(lib, slice.vocabulary);
  const planner = new DraftPlanner();
  const freeSequences = Array.from({ length: sequences }, (_, id) => new PipelineSequence(id));
  const unsupported = (): Promise<never> => Promise.reject(new Error('a split model only generates text'));
  /** The scheduling of the work that `take` is starting. That work submits its tokens before its first `await`. */
  let current: Scheduling | undefined;
  const scheduling = (): Scheduling => {
    if (current === undefined) throw new Error('tokens were submitted outside of a round');
    return current;
  };

  function roundsFor({ canWait, cancelled }: Omit<Scheduling, 'alone'>): GenerationRounds {
    const piecesOf: GenerationRounds['piecesOf'] = (tokens) => promptPieces(tokens, { size: Math.min(BATCH_SIZE, contextSize), sequences });
    const take = <T>(_rows: number, work: () => Promise<T>, alone = false): Promise<T> => {
      current = { alone, canWait, cancelled };
      try {
        return evaluating.during(work());
      } finally {
        current = undefined;
      }
    };
    // A batch with a draft has no room for other completions, so drafts are off when there are more completions than stages.
    const takeDraft: GenerationRounds['takeDraft'] = async (offer, work) => {
      if (running() > pipeline.stages) return take(1, () => work(0));
      const length = planner.lengthFor([offer], running() > 1);
      const from = host.clock.now();
      const result = await take(1 + length, () => work(length));
      planner.took(1, length, host.clock.now() - from);
      return result;
    };
    return { piecesOf, piecesBeforeAnswer: piecesOf, take, takeFirst: (work) => take(1, work), takeDraft };
  }

  return {
    ...text,
    purpose: 'text',
    options,
    roundsFor,
    openSequence() {
      const lane = freeSequences.shift();
      if (lane === undefined) throw new Error('no sequence is free');
      return stageSequence({
        pipeline,
        lane,
        sampler,
        isRecurrent: slice.cache.isRecurrent,
        hasCheckpoints: slice.cache.needsCheckpoints(contextSize),
        scheduling,
        onDispose: () => freeSequences.push(lane),
      });
    },
    grammar: (source) => sampler.grammar(source),
    embedder: unsupported,
    ranker: unsupported,
  };
}
