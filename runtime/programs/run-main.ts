import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

/**
 * Runs one of CorpGrid's programs with `request` as JSON on its standard input, and returns its standard output.
 *
 * @throws Error with the program's standard error
 */
export async function runMain(program: string, request: unknown, signal?: AbortSignal): Promise<string> {
  const running = promisify(execFile)(process.execPath, [program], { maxBuffer: Infinity, ...(signal && { signal }) });
  running.child.stdin?.on('error', () => undefined).end(JSON.stringify(request));
  const { stdout } = await running.catch((cause: Error & { readonly stderr?: string }) => {
    throw new Error(cause.stderr?.trim() || cause.message, { cause });
  });
  return stdout;
}
