import { execFile } from 'node:child_process';
import path from 'node:path';
import { promisify } from 'node:util';

import { ROOT } from './locations.js';

/**
 * Runs one of CorpGrid's programs with `request` as JSON on its standard input, and returns its standard output. A client may run under
 * Node 20, for which the launcher provides a newer Node.
 *
 * @throws Error with the program's standard error
 */
export async function runUnderNode24(program: string, request: unknown, signal?: AbortSignal): Promise<string> {
  const isNew = Number.parseInt(process.versions.node, 10) >= 24;
  const args = isNew ? [program] : [path.join(ROOT, 'bin/launcher/with-node.js'), path.relative(ROOT, program)];
  const running = promisify(execFile)(process.execPath, args, { maxBuffer: Infinity, ...(signal && { signal }) });
  running.child.stdin?.on('error', () => undefined).end(JSON.stringify(request));
  const { stdout } = await running.catch((cause: Error & { readonly stderr?: string }) => {
    throw new Error(cause.stderr?.trim() || cause.message, { cause });
  });
  return stdout;
}
