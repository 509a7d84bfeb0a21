import { fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';

import type { Conversion, ConversionEvents, ConversionPlan, ModelConverter } from '#actors/model-download/model-converter.ts';
import { type ErrorCode, GridError } from '#runtime/errors.ts';
import { lowerPriority } from '#runtime/os/priority.ts';
import { signalGroup } from '#runtime/os/process-group.ts';

export interface ConversionRequest extends Conversion {
  readonly method: keyof ModelConverter;
}

/** What the process reports: its steps, and then a result or an error. */
export type ConversionReport =
  | { readonly step: string }
  | { readonly result: ConversionPlan | string }
  | { readonly code: ErrorCode; readonly message: string; readonly path?: string | undefined; readonly fix?: string | undefined };

const PROGRAM = fileURLToPath(new URL('./convert.main.ts', import.meta.url));

/** Converts in a process of its own: the work blocks a thread for minutes, and the quantizer aborts on some inputs. */
export const modelConverter: ModelConverter = {
  inspect: (conversion, events) => run({ ...conversion, method: 'inspect' }, events) as Promise<ConversionPlan>,
  convert: (conversion, events) => run({ ...conversion, method: 'convert' }, events) as Promise<string>,
};

async function run(request: ConversionRequest, { signal, onStep }: ConversionEvents): Promise<ConversionPlan | string> {
  signal.throwIfAborted();
  const child = fork(PROGRAM, [JSON.stringify(request)], {
    execArgv: ['--no-warnings'],
    stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
    // Linux divides CPU time among sessions first, so a low priority takes effect only in a session of its own.
    detached: process.platform !== 'win32',
  });
  lowerPriority(child.pid);
  let stderr = '';
  let last = null as Exclude<ConversionReport, { step: string }> | null;
  child.stderr?.on('data', (chunk: Buffer) => (stderr = (stderr + chunk.toString()).slice(-2_000)));
  child.on('message', (report: ConversionReport) => ('step' in report ? onStep(report.step) : (last = report)));
  const kill = (): void => signalGroup(child, 'SIGKILL');
  signal.addEventListener('abort', kill);
  await once(child, 'close').finally(() => signal.removeEventListener('abort', kill));
  signal.throwIfAborted();
  if (last === null) {
    const said = stderr.trim().split('\n').slice(-3).join('; ');
    throw new GridError('MODEL_FAILED', `the conversion ended with ${child.signalCode ?? `exit code ${child.exitCode}`}: ${said}`, {
      fix: 'check that this machine has enough free memory and disk space, or pull a GGUF version of the model',
    });
  }
  if ('result' in last) return last.result;
  const { code, message, path, fix } = last;
  throw new GridError(code, message, { ...(path !== undefined && { path }), ...(fix !== undefined && { fix }) });
}
