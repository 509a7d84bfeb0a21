import { chmod, copyFile, mkdir } from 'node:fs/promises';
import path from 'node:path';

import type { PreparedProcess } from '#agent/drivers/driver.ts';
import type { ObjectRef } from '#contract/primitives.ts';

/** The name of a module that is not among the job's files. */
const DEFAULT_NAME = '.corpgrid-program';

/**
 * Turns a module that comes with shared files into a command in the working directory. Interpreters resolve imports relative to the script,
 * so it must lie beside its files. `folder` must not exist; it receives the copy.
 */
export async function moduleInWorkdir(
  request: PreparedProcess,
  module: ObjectRef & { readonly file: string; readonly args: readonly string[] },
  folder: string,
): Promise<PreparedProcess> {
  const shared = request.layers.filter(({ isOwn }) => !isOwn);
  if (request.argv !== undefined || shared.length === 0) return request;
  const { sha256, size, file, args } = module;
  const original = shared.flatMap(({ entries }) => entries).find((entry) => entry.type === 'file' && entry.sha256 === sha256);
  const name = original?.path ?? DEFAULT_NAME;
  const argv = [`./${name}`, ...args];
  if (original?.type === 'file' && original.executable) return { ...request, argv };
  const copy = path.join(folder, name);
  await mkdir(path.dirname(copy), { recursive: true, mode: 0o755 });
  await copyFile(file, copy);
  await chmod(copy, 0o755);
  const entry = { type: 'file', path: name, size, sha256, executable: true } as const;
  const layer = { folder, entries: [entry], isOwn: true, timeOf: shared[0]?.timeOf };
  return { ...request, argv, layers: [...request.layers, layer] };
}
