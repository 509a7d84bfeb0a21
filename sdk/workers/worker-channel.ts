import { read, writeSync } from 'node:fs';
import { pathToFileURL } from 'node:url';
import { inspect, promisify } from 'node:util';
import { runInNewContext } from 'node:vm';
import { withTemporalAdvice } from './missing-temporal.ts';

/**
 * The worker's side of the worker protocol (docs/reference/workers.md). This file runs in the sandbox, so it imports nothing of CorpGrid.
 */

const REQUEST_FD = 3;
const REPLY_FD = 4;
/** A message of at most this size takes one system call. */
const SMALL_BYTES = 16 * 1024;
const readSome = promisify(read);
const streams = [process.stdout, process.stderr];

export function send(header: object, body: Uint8Array = new Uint8Array()): void {
  const head = Buffer.from(`00000000${JSON.stringify(header)}`);
  head.writeUInt32LE(head.length - 8, 0);
  head.writeUInt32LE(body.length, 4);
  const parts = body.length < SMALL_BYTES ? [Buffer.concat([head, body])] : [head, body];
  for (const bytes of parts) for (let at = 0; at < bytes.length;) at += writeSync(REPLY_FD, bytes, at);
}

let received: Buffer = Buffer.alloc(0);

/** It reads only when it lacks bytes, because a pending read would keep `process.exit` from ending the process. */
async function receive(size: number): Promise<Buffer> {
  const bytes = received.length < size ? Buffer.allocUnsafe(Math.max(size, SMALL_BYTES)) : received;
  let at = bytes === received ? received.length : received.copy(bytes);
  while (at < size) {
    const { bytesRead } = await readSome(REQUEST_FD, bytes, at, Math.min(bytes.length - at, 2 ** 30), null);
    if (bytesRead === 0) process.exit(0);
    at += bytesRead;
  }
  received = at === size ? Buffer.alloc(0) : bytes.subarray(size, at);
  return bytes.subarray(0, size);
}

/** The input of the next shard. */
export async function nextInput(): Promise<Buffer> {
  const sizes = await receive(8);
  return (await receive(sizes.readUInt32LE(0) + sizes.readUInt32LE(4))).subarray(sizes.readUInt32LE(0));
}

export async function flushOutput(): Promise<void> {
  for (const stream of streams) if (stream.writableLength > 0) await new Promise((resolve) => stream.write('', resolve));
}

/** Begins with FILE:LINE. Node hides the place of a syntax error in an ES module, and adds it to the stack when a script throws the error. */
function locatedStack(error: SyntaxError): string {
  try {
    if (error.stack?.startsWith(error.name) === true) runInNewContext('throw error', { error }, 'unknown');
  } catch {
    // It is the same error.
  }
  const stack = error.stack ?? error.message;
  return stack.replace(/^(.+:\d+)\n[^]*?\n(?=SyntaxError)/, (_, place: string) =>
    /^(unknown|<anonymous_script>):/.test(place) ? '' : `${place}: `,
  );
}

/** Without the frames of Node and of the worker's own program, and with paths relative to the working directory. */
function describeLoadError(error: unknown): string {
  if (!(error instanceof Error)) return inspect(error);
  const stack = error instanceof SyntaxError ? locatedStack(error) : (error.stack ?? error.message);
  return stack.replaceAll(/\n +at (?:.*[ (])?(?:node:|\S*\.corpgrid-worker).*/g, '').replaceAll(`${pathToFileURL('.').href}/`, '');
}

export async function failToStart(error: unknown): Promise<never> {
  await flushOutput();
  send({ type: 'error', message: withTemporalAdvice(describeLoadError(error)).slice(0, 2000) });
  process.exit(1);
}
