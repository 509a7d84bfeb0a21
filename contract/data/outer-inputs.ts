import { z } from 'zod';

import { pathProblem } from '#runtime/files/relative-path.ts';

import { MAX_BUNDLES } from '../jobs/process-fields.ts';
import { parseJson } from '../json-value.ts';

/**
 * An outer input, such as `../data`, lies outside the working directory. A shard has it in its working directory like any input, and also
 * read-only at its relative path. The list is a variable of the job, so votes sign it and `cache` compares it.
 */

const VARIABLE = 'GRID_OUTER_INPUTS';
/** The parent of /work is the root of the sandbox, where these names belong to the system. */
const SYSTEM_FOLDER = /^(s?bin|lib(x?32|64)?|usr|etc|opt|var|run|sys|proc|dev|tmp|work|corpgrid)$/;

/** The absolute path that a relative path above /work leads to. Null if no input can be there. */
export function mountPointOf(relative: string): string | null {
  const below = relative.replace(/^(\.\.\/)+/, '');
  return below === relative || pathProblem(below) !== null || SYSTEM_FOLDER.test(below.split('/', 1).join('')) ? null : `/${below}`;
}

/** A job that starts like its user's command names an input by its absolute path. Only the full Linux sandbox can put it there. */
export function isOwnPath(location: string): boolean {
  return location.startsWith('/') && pathProblem(location.slice(1)) === null;
}

const OuterInput = z.tuple([z.number().int(), z.string(), z.string().refine((relative) => isOwnPath(relative) || mountPointOf(relative) !== null)]);
/** The position among the bundles with `readOnly`, the path in that bundle, and the path from the working directory or `isOwnPath`. */
export type OuterInput = readonly [position: number, place: string, relative: string];

export function outerInputsVariable(inputs: readonly OuterInput[]): Record<string, string> {
  // A brace in a name must not start a placeholder.
  return inputs.length === 0 ? {} : { [VARIABLE]: JSON.stringify(inputs).replaceAll('{', '\\u007b') };
}

export function outerInputsIn({ [VARIABLE]: text }: Readonly<Record<string, string>>): readonly OuterInput[] {
  return text === undefined ? [] : (z.array(OuterInput).max(MAX_BUNDLES).safeParse(parseJson(text)).data ?? []);
}
