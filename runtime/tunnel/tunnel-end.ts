import type { Socket } from 'node:net';

import { CONFIRM_AFTER, costOf, decodeFrame, encodeFrame, type End, type Frame, KIND, MAX_DATA_BYTES, RESET, Transit } from './frames.ts';

export const MAX_CONNECTIONS = 1_024;
/** The cost (bytes plus a constant per frame) that a connection may send ahead of its reader. So a stalled reader delays no other. */
const CONNECTION_WINDOW = 512 * 1_024;
/** The limit for the unread cost of all connections together. The connection that exceeds it is reset. */
const MAX_UNREAD = 128 * CONNECTION_WINDOW;
/** All tunnels of a process together get this multiple of one tunnel's limits. */
const PROCESS_FACTOR = 4;
const processTotals = { connections: 0, unread: 0 };
const MAX_QUEUED_FRAMES = 16 * MAX_CONNECTIONS;

export interface TunnelOptions {
  readonly send: (frame: Uint8Array) => void;
  /** Resolves to null if the port refuses. Only the agent has this, so no connection can be opened towards the client. */
  readonly connect?: (port: number) => Promise<Socket | null>;
  /** Gets what the other end writes to a connection. */
  readonly onData?: ((connection: Socket, data: Uint8Array) => void) | undefined;
  /** The tunnel has refused or ended a connection. */
  readonly onProblem?: (problem: 'refused' | 'overloaded', port: number) => void;
}

/** opening ──both ends have a socket──▶ open ──both have ended, or a reset──▶ removed */
interface Connection {
  readonly id: number;
  readonly port: number;
  readonly socket: Socket;
  isOpen: boolean;
  /** The cost that this end may still send, and the cost that its reader has taken since the last credit. */
  credit: number;
  taken: number;
}

/** One end of a tunnel. Its sockets must allow half-open connections. */
export class TunnelEnd {
  isClosed = false;
  readonly #options: TunnelOptions;
  readonly #self: End;
  readonly #peer: End;
  readonly #transit = new Transit();
  readonly #connections = new Map<number, Connection>();
  /** The connections that may have bytes to send, in the order in which they are served. */
  readonly #ready = new Set<Connection>();
  /** Frames without data that wait for room. */
  readonly #queue: Frame[] = [];
  #sent = 0;
  #received = 0;
  #lastId = 0;
  #connecting = 0;
  #unread = 0;

  constructor(options: TunnelOptions) {
    this.#options = options;
    this.#self = options.connect === undefined ? 'client' : 'agent';
    this.#peer = options.connect === undefined ? 'agent' : 'client';
  }

  /** Whether every socket has been read to its end, and that was sent. */
  get isDrained(): boolean {
    return this.#queue.length === 0 && [...this.#connections.values()].every(({ socket }) => socket.readableEnded);
  }

  /** Connects a socket of the client, which nothing has read yet, to a port of the shard. */
  open(socket: Socket, port: number): void {
    if (this.isClosed) return abort(socket);
    const { id } = this.#add((this.#lastId += 1), port, socket);
    this.#enqueue({ kind: KIND.open, connection: id, value: port });
  }

  /** Shows the other end that this one is alive, and whether an earlier frame was lost. The agent answers with a ping. */
  ping(): void {
    if (this.#queue.length === 0) this.#enqueue({ kind: KIND.ping });
  }

  /** A frame that is invalid or follows a lost one closes this end. */
  receive(bytes: Uint8Array): void {
    const frame = decodeFrame(bytes);
    if (this.isClosed || frame?.number !== this.#received++ % 2 ** 16 || !this.#transit.admit(this.#peer, frame)) return this.close();
    const connection = this.#connections.get(frame.connection);
    if (frame.kind === KIND.open && this.#self === 'agent') void this.#accept(frame.connection, frame.value);
    else if (frame.kind === KIND.ping && this.#self === 'agent') this.ping();
    else if (connection !== undefined) this.#apply(connection, frame);
    if (this.#transit[this.#peer] >= CONFIRM_AFTER) this.#send({ kind: KIND.arrived, value: this.#transit[this.#peer] });
    this.#sendWhileRoom();
  }

  close(): void {
    this.isClosed = true;
    for (const connection of this.#connections.values()) this.#remove(connection);
  }

  async #accept(id: number, port: number): Promise<void> {
    if (id <= this.#lastId) return this.close();
    this.#lastId = id;
    if (this.#connections.size + this.#connecting >= MAX_CONNECTIONS || processTotals.connections >= PROCESS_FACTOR * MAX_CONNECTIONS)
      return this.#enqueue({ kind: KIND.reset, connection: id, value: RESET.overloaded });
    this.#connecting += 1;
    const socket = await this.#options.connect?.(port);
    this.#connecting -= 1;
    if (!socket) return this.#enqueue({ kind: KIND.reset, connection: id, value: RESET.refused });
    if (this.isClosed) return void socket.destroy();
    this.#enqueue({ kind: KIND.open, connection: id });
    this.#start(this.#add(id, port, socket));
  }

  #add(id: number, port: number, socket: Socket): Connection {
    const connection = { id, port, socket, isOpen: false, credit: CONNECTION_WINDOW, taken: 0 };
    this.#connections.set(id, connection);
    processTotals.connections += 1;
    // 'close' follows each error.
    socket.setNoDelay(true).on('error', () => undefined);
    return connection;
  }

  #start(connection: Connection): void {
    const { id, socket } = connection;
    connection.isOpen = true;
    if (socket.destroyed) return this.#reset(connection, RESET.broken);
    socket.on('readable', () => {
      this.#ready.add(connection);
      this.#sendWhileRoom();
    });
    socket.once('end', () => this.#enqueue({ kind: KIND.end, connection: id }));
    socket.once('close', () => {
      if (socket.readableEnded && socket.writableEnded) this.#remove(connection);
      else this.#reset(connection, RESET.broken);
    });
  }

  #apply(connection: Connection, { kind, value, data }: Required<Frame>): void {
    if (kind === KIND.open && !connection.isOpen) this.#start(connection);
    if (kind === KIND.data) this.#write(connection, data);
    if (kind === KIND.end) connection.socket.end();
    if (kind === KIND.reset) this.#remove(connection, value);
    if (kind === KIND.credit && connection.isOpen) {
      connection.credit += value;
      this.#ready.add(connection);
    }
  }

  #write(connection: Connection, data: Uint8Array): void {
    const cost = costOf({ data });
    const isFull = this.#unread >= MAX_UNREAD || processTotals.unread >= PROCESS_FACTOR * MAX_UNREAD;
    if (isFull && connection.socket.writableLength > 0) return this.#reset(connection, RESET.overloaded);
    this.#unread += cost;
    processTotals.unread += cost;
    connection.socket.write(data, () => {
      this.#unread -= cost;
      processTotals.unread -= cost;
      connection.taken += cost;
      if (connection.taken < CONNECTION_WINDOW / 4) return;
      this.#enqueue({ kind: KIND.credit, connection: connection.id, value: connection.taken });
      connection.taken = 0;
    });
    this.#options.onData?.(connection.socket, data);
  }

  #reset(connection: Connection, value: number): void {
    if (this.#connections.has(connection.id)) this.#enqueue({ kind: KIND.reset, connection: connection.id, value });
    this.#remove(connection, value);
  }

  #remove(connection: Connection, why: number = RESET.broken): void {
    if (this.#connections.delete(connection.id)) processTotals.connections -= 1;
    this.#ready.delete(connection);
    abort(connection.socket.removeAllListeners('readable'));
    if (why !== RESET.broken) this.#options.onProblem?.(why === RESET.refused ? 'refused' : 'overloaded', connection.port);
  }

  #enqueue(frame: Frame): void {
    if (this.#queue.push(frame) > MAX_QUEUED_FRAMES) this.close();
    this.#sendWhileRoom();
  }

  #sendWhileRoom(): void {
    while (!this.isClosed && this.#transit.hasRoom(this.#self)) {
      const frame = this.#queue.shift() ?? this.#nextData();
      if (frame === undefined) return;
      this.#send(frame);
    }
  }

  #nextData(): Frame | undefined {
    for (const connection of this.#ready) {
      this.#ready.delete(connection);
      const { id, socket } = connection;
      const data =
        connection.credit > 0 ? (socket.read(Math.min(socket.readableLength, MAX_DATA_BYTES) || undefined) as Buffer | null) : null;
      if (data === null) continue;
      connection.credit -= costOf({ data });
      this.#ready.add(connection);
      return { kind: KIND.data, connection: id, data };
    }
    return undefined;
  }

  #send(frame: Frame): void {
    this.#transit.admit(this.#self, frame);
    this.#options.send(encodeFrame(frame, this.#sent++ % 2 ** 16));
  }
}

/**
 * A stream that was cut off must not look complete to its reader, so it gets a TCP reset. One that has arrived whole is still delivered.
 */
export function abort(socket: Socket): void {
  if (socket.destroyed) return;
  if (socket.writableEnded) socket.unref().destroySoon();
  else socket.resetAndDestroy();
}
