import type { FileWork } from '#contract/jobs/job-file.ts';
import { OBJECT_LIMIT, type ObjectRef } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { path, readChunks } from '#runtime/files/file-platform.ts';

import { counted, sizeText } from './amounts.ts';
import type { Packing } from './packing.ts';

/** The value of `stdin` that stands for the standard input of the CLI. */
export const OWN_STDIN = '-';

const SCRIPT_BYTES = 256 * 1024;

/** For a text that the command may run as code. */
export function noteVariables({ options: { variables = {} }, inputVariables }: Packing, text: string): void {
  for (const [, name = ''] of text.matchAll(/(?:\$\{?|["'{.])([A-Za-z_]\w*)/g))
    if (Object.hasOwn(variables, name)) inputVariables.add(name);
}

/** Packs the standard input that all shards share. It passes through temporary storage, because a pipe can be read only once. */
export async function packStdin(packing: Packing, { stdin }: FileWork, limit = OBJECT_LIMIT): Promise<ObjectRef | undefined> {
  if (stdin === undefined) return undefined;
  const spool = packing.spool();
  try {
    for await (const chunk of open(packing, stdin)) {
      if (spool.size + chunk.length > limit) {
        const fix = 'split the data into files, with one shard for each';
        throw new GridError('TOO_LARGE', `the standard input exceeds the limit of ${sizeText(limit)}`, { path: 'stdin', fix });
      }
      if (spool.size < SCRIPT_BYTES) noteVariables(packing, new TextDecoder().decode(chunk.subarray(0, SCRIPT_BYTES)));
      spool.write(chunk);
      packing.step = `reading the standard input: ${sizeText(spool.size)}`;
      await packing.pause();
    }
  } catch (error) {
    throw error instanceof GridError ? error : packing.unreadable(stdin === OWN_STDIN ? 'the standard input' : stdin, 'stdin', error);
  }
  const object = await packing.hash(spool);
  packing.parts.push({ label: 'standard input', contents: counted(1, stdin === OWN_STDIN ? 'stream' : 'file'), objects: [object] });
  return object.ref;
}

function open(packing: Packing, name: string): AsyncIterable<Uint8Array> {
  if (name === OWN_STDIN) return ownInput(packing, 'stdin');
  packing.locations.push(path.resolve(packing.folder, name));
  return readChunks(path.resolve(packing.folder, name));
}

/** Opens the standard input of the CLI for this field of the job. */
export function ownInput({ options }: Packing, field: string): AsyncIterable<Uint8Array> {
  if (options.standardInput !== undefined) return options.standardInput();
  throw new GridError('BAD_SPEC', 'only the CLI can send its standard input', { path: field, fix: 'name a file' });
}
