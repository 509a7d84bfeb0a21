import { z } from 'zod';

import { pathProblem } from '#runtime/files/relative-path.ts';

import { parseJson } from '../json-value.ts';

/** A worker may ask to see folders of its working directory at the paths that they have on its client (docs/reference/workers.md). */

export const CLIENT_PATHS_VARIABLE = 'GRID_CLIENT_PATHS';
const MAX_CLIENT_PATHS = 32;

const ClientPath = z.tuple([z.string().refine((place) => pathProblem(place) === null), z.string().startsWith('/')]);
/** A folder of the working directory, and the absolute path for it. */
export type ClientPath = readonly [place: string, target: string];

export function clientPathsIn({ [CLIENT_PATHS_VARIABLE]: text }: Readonly<Record<string, string>>): readonly ClientPath[] {
  return text === undefined ? [] : (z.array(ClientPath).safeParse(parseJson(text)).data?.slice(0, MAX_CLIENT_PATHS) ?? []);
}
