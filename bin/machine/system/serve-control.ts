import { execFile } from 'node:child_process';
import { createServer, type Server, type Socket } from 'node:net';
import path from 'node:path';
import { addAbortSignal, type Readable } from 'node:stream';

import { z } from 'zod';

import { COMMAND_MS, type ControlReply } from '#bin/commands/agent/system-agent.ts';
import { optionOf } from '#bin/commands/setting-options.ts';
import { EXIT } from '#bin/terminal/print.ts';
import { MACHINE_SETTINGS } from '#contract/agent/machine-limits.ts';
import { ROOT } from '#runtime/programs/locations.js';

/**
 * The control socket of the Debian package. systemd starts this as the service's user when a client connects. Any local user may write a
 * request, so it can name only these five commands and their options. They change the user's own pause and limits, never the admin's.
 * The MSI's service takes the same requests through a pipe (windows/serve-pipes.ts).
 */

export const MAX_REQUEST_BYTES = 8_192;
/** How long a client may take to send its request, and again to read the reply. */
const CLIENT_MS = 10_000;
/** The process ends after this time without a connection, and systemd starts it again for the next one. */
const IDLE_MS = 30_000;
/** Beyond this many unfinished requests, the oldest is dropped, so that idle connections never keep a new client out. */
export const MAX_WAITING = 256;
/** The most commands that run at once. Each is a process. */
const MAX_RUNNING = 16;
/** The listening socket that systemd passes (sd_listen_fds). */
const SOCKET_FD = 3;

const Text = z
  .string()
  .regex(/^\P{Cc}*$/u)
  .optional();
const json = z.literal(true).optional();
const limits = Object.fromEntries(Object.values(MACHINE_SETTINGS).map((setting) => [optionOf(setting), Text]));
const Request = z.discriminatedUnion('command', [
  z.strictObject({ command: z.enum(['status', 'resume', 'clean']), json }),
  z.strictObject({ command: z.literal('pause'), json, for: Text }),
  z.strictObject({ command: z.literal('set'), json, ...limits }),
]);

const REFUSED: ControlReply = {
  code: EXIT.usage,
  stdout: '',
  stderr: 'corpgrid: the agent of this machine accepts only status, pause, resume, clean and set, with their documented options\n',
};

const BUSY: ControlReply = {
  code: EXIT.failed,
  stdout: '',
  stderr: `corpgrid: the agent of this machine is running ${MAX_RUNNING} other commands\n  fix: try again in a moment\n`,
};

export const CLI_FILE = path.join(ROOT, 'bin', 'machine.ts');

export type Run = (args: readonly string[]) => Promise<ControlReply>;

/** The arguments of the CLI for the request that the stream holds; null if it is not allowed, too long, or incomplete in time. */
export async function readRequest(input: Readable, signal: AbortSignal): Promise<string[] | null> {
  try {
    let bytes = Buffer.alloc(0);
    for await (const chunk of addAbortSignal(signal, input).iterator({ destroyOnReturn: false })) {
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

export function runCommand(args: readonly string[], env = process.env): Promise<ControlReply> {
  return new Promise((resolve) => {
    const child = execFile(
      process.execPath,
      [CLI_FILE, ...args],
      { timeout: COMMAND_MS, env, windowsHide: true },
      (_error, stdout, stderr) => resolve({ code: child.exitCode ?? EXIT.failed, stdout, stderr }),
    );
  });
}

/** Runs the arguments of allowed requests, but only a few at a time. */
export function guarded(run: Run): (args: readonly string[] | null) => Promise<ControlReply> {
  let running = 0;
  return async (args) => {
    if (args === null) return REFUSED;
    if (running >= MAX_RUNNING) return BUSY;
    running += 1;
    return run(args).finally(() => (running -= 1));
  };
}

/** A server that answers one request on each connection, and closes after `idleMs` without one. */
export function controlServer(run: Run, idleMs = IDLE_MS): Server {
  const waiting = new Set<Socket>();
  const runAllowed = guarded(run);
  let open = 0;

  async function replyTo(socket: Socket): Promise<ControlReply> {
    if (waiting.add(socket).size > MAX_WAITING) {
      const [oldest = socket] = waiting;
      waiting.delete(oldest.destroy());
    }
    const deadline = new AbortController();
    const timer = setTimeout(() => deadline.abort(), CLIENT_MS);
    const args = await readRequest(socket, deadline.signal);
    clearTimeout(timer);
    waiting.delete(socket);
    return runAllowed(args);
  }

  async function answer(socket: Socket): Promise<void> {
    open += 1;
    socket.on('error', () => socket.destroy());
    const reply = await replyTo(socket);
    socket.setTimeout(CLIENT_MS, () => socket.destroy()).end(JSON.stringify(reply), () => socket.destroy());
    open -= 1;
    idle.refresh();
  }

  const server = createServer({ allowHalfOpen: true }, (socket) => void answer(socket));
  const idle = setTimeout(() => open === 0 && server.close(), idleMs).unref();
  return server;
}

export function serveControl(): void {
  controlServer(runCommand).listen({ fd: SOCKET_FD });
}
