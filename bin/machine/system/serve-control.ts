import { execFile } from 'node:child_process';
import path from 'node:path';
import { addAbortSignal, type Readable } from 'node:stream';

import { z } from 'zod';

import type { ControlReply } from '#bin/commands/system-agent.ts';
import { EXIT } from '#bin/terminal/print.ts';
import { ROOT } from '#runtime/programs/locations.js';

/**
 * The control socket of the Debian package. systemd starts this as the service's user for each connection. Any local user may write the
 * request, so it can name only these five commands and their options. They change the user's own pause and limits, never the admin's.
 */

export const MAX_REQUEST_BYTES = 8_192;
const REQUEST_MS = 10_000;

const Text = z
  .string()
  .regex(/^\P{Cc}*$/u)
  .optional();
const json = z.literal(true).optional();
const Request = z.discriminatedUnion('command', [
  z.strictObject({ command: z.enum(['status', 'resume', 'clean']), json }),
  z.strictObject({ command: z.literal('pause'), json, for: Text }),
  z.strictObject({ command: z.literal('set'), json, cores: Text, memory: Text, disk: Text, hours: Text, ownerAny: Text }),
]);

const REFUSED: ControlReply = {
  code: EXIT.usage,
  stdout: '',
  stderr: 'corpgrid: the agent of this machine accepts only status, pause, resume, clean and set, with their documented options\n',
};

/** The arguments of the CLI for the request that the stream holds; null if it is not allowed, too long, or incomplete in time. */
export async function readRequest(input: Readable, signal: AbortSignal): Promise<string[] | null> {
  try {
    let bytes = Buffer.alloc(0);
    for await (const chunk of addAbortSignal(signal, input)) {
      bytes = Buffer.concat([bytes, chunk as Buffer]);
      if (bytes.length > MAX_REQUEST_BYTES) return null;
    }
    const { command, ...options } = Request.parse(JSON.parse(bytes.toString()));
    const flagOf = (name: string): string => `--${name.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`;
    return ['agent', command, ...Object.entries(options).map(([name, value]) => flagOf(name) + (value === true ? '' : `=${value}`))];
  } catch {
    return null;
  }
}

function runCommand(args: readonly string[]): Promise<ControlReply> {
  return new Promise((resolve) => {
    const child = execFile(process.execPath, [path.join(ROOT, 'bin', 'machine.ts'), ...args], (_error, stdout, stderr) =>
      resolve({ code: child.exitCode ?? EXIT.failed, stdout, stderr }),
    );
  });
}

export async function serveControl(): Promise<void> {
  const args = await readRequest(process.stdin, AbortSignal.timeout(REQUEST_MS));
  process.stdout.write(JSON.stringify(args === null ? REFUSED : await runCommand(args)));
}
