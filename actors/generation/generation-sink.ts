import type { z } from 'zod';

import type { RouteStage } from '#actors/device/models/stage.protocol.ts';
import type { ServerSigns } from '#contract/inference/generation-end.ts';
import type { TokenLogprob } from '#contract/inference/generation.ts';
import type { ValuesMessage } from '#contract/inference/model-task.ts';
import type { GridError } from '#runtime/errors.ts';

import type { WorkFailure, TokenUsage } from './generation-work.ts';

export interface GenerationResult extends TokenUsage {
  readonly finish: 'stop' | 'length' | 'cancelled';
  readonly device: string;
  readonly signs?: ServerSigns | undefined;
  /** For a split model: the stages of the last attempt. */
  readonly stages?: readonly RouteStage[];
}

/**
 * Where a completion's text is sent: the endpoint that holds the client's connection. Called in order; exactly one of `ended`, `failed` and
 * `refused` comes last.
 */
export interface GenerationSink {
  /** A replica has started an attempt. Called before the first text, and again after each move. */
  started(device: string): void;
  /** The length of the prompt, before the first text. Not every device reports it, and it is not what the key is charged. */
  prompt?(tokens: number): void;
  text(text: string, tokens: number, logprobs: readonly TokenLogprob[]): void;
  /** A task's results, from index `from`. */
  values?(values: TaskValues): void;
  ended(result: GenerationResult): void;
  failed(error: GridError): void;
  /** The request is invalid for this model, on every replica. */
  refused(why: WorkFailure): void;
}

export type TaskValues = Omit<z.infer<typeof ValuesMessage>, 'type' | 'generation' | 'logprobs'>;
