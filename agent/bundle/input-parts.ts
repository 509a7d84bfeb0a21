import { open } from 'node:fs/promises';

import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { readInputLine } from '#contract/jobs/input-list.ts';
import type { Body } from '#contract/primitives.ts';

import { appendObject } from './fetch-object.ts';
import type { Transfer } from './transfer.ts';

/** Yields an attempt's inputs in order: those of `input`, then one for each line of `inputList`, which is downloaded to `file`. */
export async function* inputParts(
  { input, inputList }: Pick<AttemptSpec, 'input' | 'inputList'>,
  file: string,
  transfer: Transfer,
): AsyncGenerator<Body> {
  yield* input;
  if (inputList === undefined) return;
  await using list = await open(file, 'wx+', 0o600);
  await appendObject(inputList, list, transfer);
  for await (const line of list.readLines({ start: 0, autoClose: false })) yield readInputLine(line);
}
