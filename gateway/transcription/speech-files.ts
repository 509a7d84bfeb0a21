import { readFile } from 'node:fs/promises';
import path from 'node:path';
import { fileURLToPath } from 'node:url';

import { objectFile } from '#actors/services/models/inspect-object.ts';
import { keepStream, wantObject } from '#actors/services/storage/want-object.ts';
import type { Services } from '#actors/services.ts';
import { encodeListing, sortEntries } from '#runtime/files/file-set.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import type { ObjectRef } from '#runtime/objects/objects.ts';
import { compileSource } from '#runtime/release/compile-source.ts';

/** The two bundles of a transcription's job: the worker's program, and the model. */

const PROGRAM = fileURLToPath(new URL('../../agent/speech/worker.main.ts', import.meta.url));
const ROOT = path.join(PROGRAM, '../../..');
const IMPORTED = /from '(#|\.\.?\/)([\w/.-]+)\.js'/g;
const PACKAGE = JSON.stringify({ type: 'module', imports: { '#contract/*': './contract/*' } });

const nameOf = (file: string): string => path.relative(ROOT, file).replaceAll(path.sep, '/').replace(/\.ts$/, '.js');

/** Both paths are in the job's working directory. */
export const PROGRAM_PATH = nameOf(PROGRAM);
export const MODEL_PATH = 'model.gguf';

/** The program and the files that it imports, as JavaScript. A clone of CorpGrid has TypeScript, and the npm package JavaScript. */
export async function programFiles(): Promise<Map<string, Buffer>> {
  const extension = path.extname(PROGRAM);
  const files = new Map([['package.json', Buffer.from(PACKAGE)]]);
  const found = new Set([PROGRAM]);
  for (const file of found) {
    const source = await readFile(file, 'utf8');
    const code = extension === '.js' ? source : compileSource(source);
    files.set(nameOf(file), Buffer.from(code));
    for (const [, start = '', name = ''] of code.matchAll(IMPORTED))
      found.add(start === '#' ? path.join(ROOT, name + extension) : path.join(path.dirname(file), start + name + extension));
  }
  return files;
}

const entryOf = (name: string, { sha256, size }: ObjectRef) => ({ type: 'file' as const, path: name, size, sha256, executable: false });

async function* programSet(): AsyncGenerator<Uint8Array> {
  const files = await programFiles();
  const entries = sortEntries(Array.from(files, ([name, bytes]) => entryOf(name, { sha256: sha256Hex(bytes), size: bytes.length })));
  yield Buffer.concat([encodeListing(entries), ...entries.flatMap((entry) => files.get(entry.path) ?? [])]);
}

/** Stores each bundle at its first use, and again after the sweep has deleted it. */
export class SpeechFiles {
  readonly #services: Pick<Services, 'store' | 'objects'>;
  readonly #now: () => number;
  readonly #stored = new Map<string, Promise<ObjectRef>>();

  /** @param now the wall clock, ms */
  constructor(services: Pick<Services, 'store' | 'objects'>, now: () => number) {
    this.#services = services;
    this.#now = now;
  }

  program(): Promise<ObjectRef> {
    return this.#bundle(PROGRAM_PATH, programSet);
  }

  model(file: ObjectRef): Promise<ObjectRef> {
    const { objects } = this.#services;
    return this.#bundle(file.sha256, async function* () {
      yield encodeListing([entryOf(MODEL_PATH, file)]);
      yield* objectFile(objects, file).read(0, file.size);
    });
  }

  /** Calls for one bundle run one after another, so a model is copied once. */
  #bundle(key: string, read: () => AsyncIterable<Uint8Array>): Promise<ObjectRef> {
    const earlier = this.#stored.get(key)?.catch(() => undefined);
    const stored = (async () => {
      const known = await earlier;
      return (known && (await wantObject(this.#services, known, this.#now()))) ?? keepStream(this.#services, read, this.#now());
    })();
    this.#stored.set(key, stored);
    return stored;
  }
}
