import type { WorkFailure } from '#actors/generation/generation-work.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import { asRefusal } from '#runtime/database/connection-errors.ts';
import { GridError, isListed, statusOf } from '#runtime/errors.ts';

/** The errors of the inference core, besides `RateLimited`. Each dialect formats them for its clients. */

/** No replica of the model can serve the request; the client has to change it. */
export class ModelRefused extends GridError {
  readonly failure: WorkFailure;
  /** The model's context in tokens, if it is known. */
  readonly contextSize: number | undefined;
  /** The request has a list of inputs that are read one by one, and `failure.reason` names the one at fault. */
  readonly isList: boolean;

  constructor(failure: WorkFailure, contextSize: number | undefined, isList = false) {
    super('BAD_REQUEST', failure.reason);
    this.failure = failure;
    this.contextSize = contextSize;
    this.isList = isList;
  }
}

export const MODEL_LIST_FIX = 'GET /v1/models lists those of this grid.';

/** The model is not offered by any machine, or not to this key. */
export function modelNotFound(model: string): GridError {
  return new GridError('NOT_FOUND', `The model '${model}' does not exist or you do not have access to it.`, {
    path: 'model',
    fix: MODEL_LIST_FIX,
  });
}

export function requestCancelled(): GridError {
  return new GridError('UNREACHABLE', 'the request was cancelled');
}

/** What a client may be told about an error, in any dialect. */
export interface ErrorDescription {
  readonly status: number;
  readonly code: string;
  /** Includes the fix. */
  readonly message: string;
  readonly path: string | null;
}

/** Refusals that indicate a defect, not a transient state. */
const DEFECTS = new Set(['INTERNAL', 'INSECURE_KEY', 'ACTOR_CRASHED']);

/** Describes any thrown value. For a defect the client gets only the request id, which identifies the error in the log. */
export function describeError(thrown: unknown, requestId: string): ErrorDescription {
  const error = asRefusal(thrown);
  if (isListed(error) && statusOf(error) !== 500) {
    const message = error.fix === undefined ? error.message : `${error.message}${/[.!?]$/.test(error.message) ? '' : ':'} ${error.fix}`;
    return { status: statusOf(error), code: error.code, message, path: error.path ?? null };
  }
  // The actor runtime's refusals are transient: a full mailbox, a stopped actor, a timeout.
  if (Refusal.is(error) && !DEFECTS.has(error.code))
    return { status: 503, code: error.code, message: 'The grid could not serve this request right now. Try again.', path: null };
  return { status: 500, code: 'INTERNAL', message: `The grid had an internal error. The request id is ${requestId}.`, path: null };
}
