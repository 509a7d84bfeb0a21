import type { Token } from 'node-llama-cpp';

import { checkPurpose, type EncoderTask, runEncoderTask } from '../encoder/encoder-task.ts';
import { shortReason } from '../host-protocol.ts';
import { Failure } from './failure.ts';
import type { TaskOptions } from './task-options.ts';
import { encoderTextOf } from './text/encoder-text.ts';

/** Runs an embedding or reranking task, one input at a time. @throws Failure */
export async function encode(task: EncoderTask, options: TaskOptions): Promise<void> {
  const { loaded, evaluating, pause } = options;
  checkPurpose(task, loaded.purpose);
  const context = await evaluating(task.kind === 'rerank' ? loaded.ranker() : loaded.embedder()).catch(unsupported);
  const instruction = task.kind === 'rerank' ? task.instruction : undefined;
  const text = encoderTextOf({ loaded, settings: context.settings, instruction, pause });
  await runEncoderTask(task, text, loaded.model.fileInfo.metadata.general.architecture, {
    ...options,
    async *outputsOf(inputs) {
      for (const tokens of inputs) yield evaluating(context.compute(tokens as Token[]));
    },
  });
}

function unsupported(error: unknown): never {
  throw new Failure('UNSUPPORTED', `The model cannot do this: ${shortReason(error)}`);
}
