import type { Failure } from '#actors/generation/generation.state.ts';
import { GridError } from '#runtime/errors.ts';

/** The errors of the inference core, besides `RateLimited`. Each dialect formats them for its clients. */

/** No replica of the model can serve the request; the client has to change it. */
export class ModelRefused extends GridError {
  readonly failure: Failure;
  /** The model's context, in tokens. */
  readonly contextSize: number;
  /** The request has a list of inputs that are read one by one, and `failure.reason` names the one at fault. */
  readonly isList: boolean;

  constructor(failure: Failure, contextSize: number, isList = false) {
    super('BAD_REQUEST', failure.reason);
    this.failure = failure;
    this.contextSize = contextSize;
    this.isList = isList;
  }
}

/** The model is not offered by any machine, or not to this key. */
export function modelNotFound(model: string): GridError {
  return new GridError('NOT_FOUND', `The model '${model}' does not exist or you do not have access to it.`, {
    path: 'model',
    fix: 'GET /v1/models lists those of this grid.',
  });
}

export function requestCancelled(): GridError {
  return new GridError('UNREACHABLE', 'the request was cancelled');
}
