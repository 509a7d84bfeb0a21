import { setTimeout as sleep } from 'node:timers/promises';

import { WIN } from './declarations.ts';
import { withDescriptor } from './security.ts';
import { encodeStruct, loadWin32, mustCall, mustOpen, Win32Error } from './win32.ts';

/**
 * Named pipes between a service and the users of its machine. Node's own pipes are unsuitable: they do not report the caller's session,
 * admit callers from the network, and let a user who may write also serve the pipe. These carry messages and never block, so both ends
 * poll.
 */

/** Without FILE_APPEND_DATA, which on a pipe is the right to serve it. */
const CLIENT_RIGHTS = WIN.FILE_GENERIC_READ | WIN.FILE_WRITE_DATA | WIN.FILE_WRITE_ATTRIBUTES;
const MODE = WIN.PIPE_READMODE_MESSAGE | WIN.PIPE_NOWAIT;
/** The most that can wait to be read, and so the longest message. */
const REQUEST_BYTES = 16 * 1024;
const REPLY_BYTES = 256 * 1024;
/** Beyond this many callers, the one that has been silent longest is dropped, so that idle connections keep nobody out. */
const MAX_CALLERS = 250;
/** The messages that one poll takes from one caller. */
const MAX_MESSAGES_PER_POLL = 64;
const RETRY_MS = 25;
const CONNECT_MS = 30_000;

let received: Buffer | undefined;

/** One end of a connection. It closes when the other end has closed, or has sent a message that is too long. */
export class Pipe {
  #handle: bigint | null;

  constructor(handle: bigint) {
    this.#handle = handle;
  }

  get isOpen(): boolean {
    return this.#handle !== null;
  }

  /** The next message; null if none is waiting. */
  read(): string | null {
    if (this.#handle === null) return null;
    const win32 = loadWin32();
    const size = [0];
    received ??= Buffer.alloc(REPLY_BYTES);
    if (win32.call('ReadFile', this.#handle, received, received.length, size, null) !== 0) return received.toString('utf8', 0, size[0]);
    if (win32.call('GetLastError') !== WIN.ERROR_NO_DATA) this.close();
    return null;
  }

  /** Returns false if the message was not sent, because the pipe is closed or has no room for it. */
  write(message: string): boolean {
    const bytes = Buffer.from(message);
    const size = [0];
    if (this.#handle !== null && loadWin32().call('WriteFile', this.#handle, bytes, bytes.length, size, null) === 0) this.close();
    return size[0] === bytes.length;
  }

  close(): void {
    if (this.#handle !== null) loadWin32().call('CloseHandle', this.#handle);
    this.#handle = null;
  }
}

export interface Caller {
  readonly pipe: Pipe;
  /** The caller's session as Windows has recorded it. The caller cannot choose it. */
  readonly session: number;
}

export class PipeServer {
  readonly #name: string;
  readonly #access: string;
  /** Ordered by the time of their last message, oldest first. */
  readonly #callers = new Set<Caller>();
  #listening: bigint | undefined;

  constructor(name: string, callers: 'users' | 'administrators') {
    this.#name = name;
    // S-1-3-4 is the pipe's owner, this service.
    this.#access = `D:(A;;FA;;;S-1-3-4)(A;;FA;;;SY)(A;;FA;;;BA)${callers === 'users' ? `(A;;0x${CLIENT_RIGHTS.toString(16)};;;AU)` : ''}`;
  }

  /** Accepts a caller, and delivers the waiting messages. @throws Win32Error if another process has the name; the next call tries again */
  poll(receive: (message: string, caller: Caller) => void): void {
    this.#accept();
    for (const caller of Array.from(this.#callers)) {
      for (let count = 0, message; count < MAX_MESSAGES_PER_POLL && (message = caller.pipe.read()) !== null; count++) {
        this.#callers.delete(caller);
        this.#callers.add(caller);
        receive(message, caller);
      }
    }
    for (const caller of this.#callers) {
      if (this.#callers.size > MAX_CALLERS) caller.pipe.close();
      if (!caller.pipe.isOpen) this.#callers.delete(caller);
    }
  }

  #accept(): void {
    const win32 = loadWin32();
    const handle = (this.#listening ??= this.#listen(WIN.FILE_FLAG_FIRST_PIPE_INSTANCE));
    if (win32.call('ConnectNamedPipe', handle, null) !== 0 || win32.call('GetLastError') === WIN.ERROR_PIPE_LISTENING) return;
    // The new instance listens before the old instance can be closed, so that the name is never free.
    this.#listening = this.#listen(0);
    const pipe: Pipe = new Pipe(handle);
    const session: [number] = [0];
    if (win32.call('GetNamedPipeClientSessionId', handle, session) === 0) pipe.close();
    else this.#callers.add({ pipe, session: session[0] });
  }

  #listen(flags: number): bigint {
    const win32 = loadWin32();
    const modes = [WIN.PIPE_ACCESS_DUPLEX | flags, MODE | WIN.PIPE_TYPE_MESSAGE | WIN.PIPE_REJECT_REMOTE_CLIENTS];
    const sizes = [WIN.PIPE_UNLIMITED_INSTANCES, REPLY_BYTES, REQUEST_BYTES];
    return withDescriptor(this.#access, (lpSecurityDescriptor) => {
      const security = encodeStruct(win32, 'SECURITY_ATTRIBUTES', {
        nLength: win32.koffi.sizeof('SECURITY_ATTRIBUTES'),
        lpSecurityDescriptor,
      });
      return mustOpen(win32, 'CreateNamedPipeW', this.#name, ...modes, ...sizes, 0, security);
    });
  }
}

/** @throws Win32Error if nobody serves the pipe, access is denied, or its server accepts no caller */
export async function connectPipe(name: string): Promise<Pipe> {
  const win32 = loadWin32();
  // Whoever serves the pipe cannot act as this user.
  const flags = WIN.SECURITY_SQOS_PRESENT | WIN.SECURITY_IDENTIFICATION;
  for (const deadline = performance.now() + CONNECT_MS; ; await sleep(RETRY_MS)) {
    try {
      const handle = mustOpen(win32, 'CreateFileW', name, CLIENT_RIGHTS, 0, null, WIN.OPEN_EXISTING, flags, null);
      mustCall(win32, 'SetNamedPipeHandleState', handle, [MODE], null, null);
      return new Pipe(handle);
    } catch (error) {
      if (!(error instanceof Win32Error) || error.code !== WIN.ERROR_PIPE_BUSY || performance.now() > deadline) throw error;
    }
  }
}

/** Sends one message, and returns the reply. @throws as `connectPipe`, or if no reply comes */
export async function askPipe(name: string, request: string, withinMs: number): Promise<string> {
  const pipe = await connectPipe(name);
  try {
    if (!pipe.write(request)) pipe.close();
    for (const deadline = performance.now() + withinMs; pipe.isOpen && performance.now() < deadline; await sleep(RETRY_MS)) {
      const reply = pipe.read();
      if (reply !== null) return reply;
    }
    throw new Error(`${name} gave no reply`);
  } finally {
    pipe.close();
  }
}
