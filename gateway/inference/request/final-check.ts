import type { z } from 'zod';

import { sizeText } from '#contract/data/size-text.ts';
import { GridError } from '#runtime/errors.ts';
import { messageSize } from '#runtime/link/message-size.ts';

import { BadChatRequest } from './bad-request.ts';
import { paramOf } from './schema-errors.ts';

/**
 * The final validation of a request after the endpoint has translated it. A message that violates the contract or the link limits makes an
 * agent end its session and all its generations, and the request would then do the same on the next device.
 */

/** A link message has at most 8 MiB. 2 MiB stay free for the output and the state with which a completion is resumed. */
export const MAX_BYTES = 6 * 1024 * 1024;

/**
 * @param schema the contract's schema
 * @param made the translated request for the agent
 * @param named returns the client's name for a path in `made`
 * @throws BadChatRequest that names the field and its bound; GridError TOO_LARGE
 */
export function checkFinal<T>(schema: z.ZodType<T>, made: T, named: (path: readonly PropertyKey[]) => string = paramOf): T {
  checkSize(made);
  const issue = schema.safeParse(made).error?.issues[0];
  if (issue === undefined) return made;
  const param = named(issue.path);
  const max = issue.code === 'too_big' ? Number(issue.maximum).toLocaleString('en') : null;
  const unit = issue.code === 'too_big' && issue.origin === 'string' ? ' characters' : '';
  const why = max === null ? issue.message : `it may have at most ${max}${unit} as the model receives it`;
  throw new BadChatRequest('invalid_value', param, `Invalid value for '${param}': ${why}.`);
}

function checkSize(made: unknown): void {
  try {
    messageSize(made, MAX_BYTES);
  } catch (error) {
    if (!(error instanceof GridError) || error.code !== 'TOO_LARGE') throw error;
    throw tooLarge();
  }
}

export function tooLarge(): GridError {
  return new GridError('TOO_LARGE', `The request is too large: a model accepts at most ${sizeText(MAX_BYTES)}.`);
}
