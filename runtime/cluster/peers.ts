import type { Host } from '#runtime/actor/host.ts';
import type { Admission } from '#runtime/actor/ref.ts';
import type { KeyPair } from '#runtime/identity/keys.ts';
import { Backlog } from '#runtime/link/backlog.ts';
import { createLinkClient, type LinkClient } from '#runtime/link/client.ts';
import type { LinkLimits } from '#runtime/link/limits.ts';
import { createLinkServer } from '#runtime/link/server.ts';
import type { LinkSession } from '#runtime/link/server-link.ts';
import type { SocketLike } from '#runtime/link/socket.ts';

import type { LinkFailure, NodeRow } from './cluster-store.ts';
import { NodeMessage } from './node-message.ts';

/**
 * The links between nodes. Each node dials every other one and sends only on its own link, so they need not agree who dials. Order holds
 * per sender and receiver. Replies use the other node's link.
 */
export interface Peers {
  /** A socket that another node opened. */
  accept(socket: SocketLike): void;
  /** Dials new nodes, and closes the links to those that are gone. */
  update(nodes: readonly NodeRow[]): void;
  /** 'closed' when there is no such peer. */
  send(node: string, message: NodeMessage): Admission;
  sendAll(message: NodeMessage): void;
  /** False while its link is lost: what is sent then may be lost with its session. */
  isUp(node: string): boolean;
  /** Whether the node has sent anything in the last 1.5 s, as every live and reachable node does. */
  answers(node: string): boolean;
  status(node: string): LinkStatus;
  /**
   * Names the nodes that are cut off from this one in either direction. Their sessions end as if they had left, and they are not up. They
   * are still dialled, to notice the repair. Returns those that were not named before.
   */
  isolate(nodes: readonly string[]): string[];
  /** Whether a current node has not yet acknowledged everything that was sent to it. */
  readonly isSending: boolean;
  readonly ids: readonly string[];
  close(): Promise<void>;
}

export interface LinkStatus {
  /** Null while the link is open. */
  readonly failure: LinkFailure | null;
  /** When the link last opened or closed. Monotonic, ms. */
  readonly since: number;
}

/**
 * Opens a socket to another node. Calls `onRefused` if the host is reachable but no process listens, and `onFailed` if it knows why the
 * socket did not open.
 */
export type Dial = (address: string, onRefused: () => void, onFailed: (failure: LinkFailure) => void) => SocketLike;

export interface PeersOptions {
  readonly host: Host;
  readonly id: string;
  readonly key: KeyPair;
  readonly dial: Dial;
  readonly publicKeyOf: (node: string) => Promise<string | undefined>;
  readonly onMessage: (from: string, message: NodeMessage) => void;
  /** The link to that node is up, so queued messages can be sent. */
  readonly onUp: (node: string) => void;
  /** The link to a node has opened or closed. */
  readonly onStatus?: (status: LinkStatus) => void;
  /** Receives the unacknowledged messages of an ended session. They may or may not have arrived. */
  readonly onLost: (node: string, messages: readonly NodeMessage[]) => void;
  /** A session from that node has ended, so its last messages may have been lost. */
  readonly onBroken: (node: string) => void;
  readonly onSilent: (node: NodeRow) => void;
  readonly onMessageFrom: (node: NodeRow) => void;
  /** The node's address refuses connections, although its link had reached it. */
  readonly onDead: (node: NodeRow) => void;
  /** The node's address refuses connections, and was never reached. The node may be dead, or have advertised a wrong address. */
  readonly onRefused: (node: NodeRow) => void;
  readonly onFault: (node: string, error: unknown) => void;
}

/** A peer that misses three pings is silent. */
const LIMITS: Partial<LinkLimits> = {
  handshakeMs: 2_000,
  pingAfterMs: 500,
  deadAfterMs: 1_500,
  keepSessionMs: 10_000,
  ackAfterMs: 20,
  windowBytes: 16 * 1024 * 1024,
  windowMessages: 65_536,
  backoffMinMs: 25,
  backoffMaxMs: 500,
  closeTimeoutMs: 500,
};

/** The dialling side sends the pings. The accepting side pings only when those are overdue. */
const ACCEPTING_SIDE_LIMITS: Partial<LinkLimits> = { ...LIMITS, pingAfterMs: 750 };

/** These messages are never repeated and may be awaited for ever, so they are queued while the link is full. */
const QUEUED_TYPES: ReadonlySet<NodeMessage['type']> = new Set(['watch', 'ended', 'answer', 'refusal']);
const MAX_BACKLOG = 65_536;

interface OutgoingLink {
  /** The incarnation that the link now leads to. A node that starts a new one keeps its link. */
  node: NodeRow;
  status: LinkStatus;
  readonly link: LinkClient<NodeMessage>;
  readonly backlog: Backlog<NodeMessage>;
}

export function createPeers(options: PeersOptions): Peers {
  const { host, id, key } = options;
  const dialled = new Map<string, OutgoingLink>();
  const sessions = new Map<string, LinkSession<NodeMessage, never>>();
  const closingLinks = new Set<Promise<void>>();
  const decode = (raw: unknown): NodeMessage => NodeMessage.parse(raw);
  let closing = false;
  let isolated: readonly string[] = [];
  /** Nothing is queued for an isolated node, because it would be outdated when the link is repaired. */
  const takesMessages = ({ node, link }: OutgoingLink): boolean => link.state() === 'open' || !isolated.includes(node.id);

  const server = createLinkServer<NodeMessage, never>({
    host,
    key,
    decode,
    limits: ACCEPTING_SIDE_LIMITS,
    async authenticate(peer) {
      const publicKey = await options.publicKeyOf(peer);
      return publicKey === undefined ? { refuse: 'not a node of this cluster' } : { publicKey };
    },
    onFault: options.onFault,
    onSession(session) {
      const { peer } = session;
      sessions.set(peer, session);
      session.onMessage((message) => options.onMessage(peer, message));
      session.onClosed(() => {
        if (sessions.get(peer) === session) sessions.delete(peer);
        if (!closing) options.onBroken(peer);
      });
    },
  });

  function dial(node: NodeRow): OutgoingLink {
    let hasConnected = false;
    function setStatus(failure: LinkFailure | null): void {
      peer.status = { failure, since: host.clock.now() };
      options.onStatus?.(peer.status);
    }
    function onFailed(failure: LinkFailure): void {
      if (peer.status.failure !== null) peer.status = { ...peer.status, failure };
    }
    const link = createLinkClient<never, NodeMessage>({
      host,
      limits: LIMITS,
      connect() {
        // A refusal concerns the incarnation that was dialled; the next one may have started by the time that it arrives.
        const member = dialled.get(node.id)?.node ?? node;
        return options.dial(member.address, () => (hasConnected ? options.onDead(member) : options.onRefused(member)), onFailed);
      },
      peer: id,
      key,
      serverKey: node.publicKey,
      hello: () => null,
      // Only the dialling side sends on a link.
      decode(raw) {
        throw new Error(`a message arrived on a send-only link: ${typeof raw}`);
      },
      onMessage: () => undefined,
      onOpen() {
        hasConnected = true;
        options.onMessageFrom(peer.node);
        flushBacklog();
        setStatus(null);
      },
      onRefused: (reason) => onFailed(reason === 'wrong-server' ? 'identity' : 'connection'),
      onSuspended(reason) {
        setStatus('connection');
        if (reason === 'silent') options.onSilent(peer.node);
      },
      onUnreachable() {
        if (link.state() === 'suspended') options.onSilent(peer.node);
      },
      onLost: (messages) => options.onLost(node.id, messages),
      onRoom: flushBacklog,
      onFault: (error) => options.onFault(node.id, error),
    });
    const backlog = new Backlog<NodeMessage>({ send: (message) => link.send(message), lane: () => 'data', maxMessages: MAX_BACKLOG });
    function flushBacklog(): void {
      try {
        backlog.flush();
      } finally {
        options.onUp(node.id);
      }
    }
    const peer: OutgoingLink = { node, link, backlog, status: { failure: 'connection', since: host.clock.now() } };
    return peer;
  }

  function disconnect({ node, link }: OutgoingLink): void {
    dialled.delete(node.id);
    const done = link.close().then(() => void closingLinks.delete(done));
    closingLinks.add(done);
    sessions.get(node.id)?.close('gone');
  }

  return {
    accept: (socket) => server.accept(socket),
    update(nodes) {
      if (closing) return;
      const wanted = new Map(nodes.filter((node) => node.id !== id).map((node) => [node.id, node]));
      for (const peer of dialled.values()) {
        const now = wanted.get(peer.node.id);
        // A closed link was refused permanently, as that of an ended incarnation. A new incarnation may have followed.
        if (now === undefined || now.address !== peer.node.address || peer.link.state() === 'closed') disconnect(peer);
        else if (now.incarnation !== peer.node.incarnation) peer.node = now;
      }
      for (const node of wanted.values()) if (!dialled.has(node.id)) dialled.set(node.id, dial(node));
    },
    send(node, message) {
      const peer = dialled.get(node);
      if (peer === undefined || !takesMessages(peer)) return 'closed';
      return (QUEUED_TYPES.has(message.type) ? peer.backlog : peer.link).send(message);
    },
    sendAll(message) {
      for (const peer of dialled.values()) if (takesMessages(peer)) peer.link.send(message);
    },
    isUp(node) {
      const state = dialled.get(node)?.link.state();
      return (state === 'open' || state === 'connecting') && !isolated.includes(node);
    },
    answers: (node) => dialled.get(node)?.link.state() === 'open',
    status: (node) => dialled.get(node)?.status ?? { failure: 'connection', since: host.clock.now() },
    isolate(nodes) {
      const before = isolated;
      isolated = nodes;
      for (const node of before) if (!nodes.includes(node)) options.onUp(node);
      const added = nodes.filter((node) => !before.includes(node));
      for (const peer of added.flatMap((node) => dialled.get(node) ?? [])) {
        disconnect(peer);
        dialled.set(peer.node.id, dial(peer.node));
      }
      return added;
    },
    get isSending() {
      return [...dialled.values()].some(({ link }) => link.state() === 'open' && link.unacknowledged() > 0);
    },
    get ids() {
      return [...dialled.keys()];
    },
    async close() {
      closing = true;
      for (const peer of dialled.values()) disconnect(peer);
      await Promise.all(closingLinks);
      await server.close();
    },
  };
}
