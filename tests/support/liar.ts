import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir, totalmem } from 'node:os';
import path from 'node:path';

import { WebSocket } from 'ws';

import { enrol } from '#agent/state/enrol.ts';
import { type AttemptSpec, commandsOf, type FromAgent, NOTHING_HELD, ToAgent, type VoteMessage } from '#contract/agent/agent-link.ts';
import { UNKNOWN_VITALS } from '#contract/agent/vitals.ts';
import { type Fence, fenceText, type SignedRequest } from '#contract/primitives.ts';
import { voteBytes } from '#contract/receipts/receipt.ts';
import { realHost } from '#runtime/host.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';
import { createLinkClient, type LinkClient } from '#runtime/link/client.ts';
import { wsSocket } from '#runtime/link/ws-socket.ts';
import type { Grid } from '#tests/support/grid.ts';
import { plainCapabilities } from '#tests/support/plain-capabilities.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

export interface Settlement {
  readonly fence: Fence;
  readonly outcome: 'accepted' | 'refused';
  readonly reason: string | null;
}

/**
 * A dishonest device: it is enrolled and has a key, but the test writes its messages. It receives commands and runs none. It sends
 * heartbeats like an honest device, so its lease does not expire.
 */
export interface Liar {
  readonly device: string;
  /** Waits for and removes the oldest command for the job. */
  command(job: string): Promise<AttemptSpec>;
  /** A vote for these bytes, signed with the device's key. With the right bytes, it equals an honest vote. */
  voteFor(command: AttemptSpec, bytes: Uint8Array): VoteMessage;
  send(message: FromAgent): void;
  /** Waits for the coordinator's response to the n-th vote under this fence, counted from 1. */
  settled(fence: Fence, nth?: number): Promise<Settlement>;
  /** Waits for the signed request with which this checkpoint can be uploaded. */
  leaveToUpload(sha256: string): Promise<SignedRequest>;
  /** Ends its session, so that its attempts go to other devices. */
  leave(): Promise<void>;
  /** A new session of the same device. */
  comeBack(): void;
}

const HEARTBEAT_MS = 1_000;

export async function startLiar(grid: Grid, name: string): Promise<Liar> {
  const { token } = (await grid.client.post('/api/tokens', { name, uses: 1 })) as { token: string };
  const key = generateKeyPair();
  const folder = await mkdtemp(path.join(tmpdir(), 'corpgrid-liar-'));
  const membership = await enrol({ url: grid.url, token, name, key, folder });
  await rm(folder, { recursive: true, force: true });
  const address = new URL('/agent', grid.url);
  address.protocol = 'ws:';
  const capabilities = plainCapabilities();
  const commands: AttemptSpec[] = [];
  const settlements: Settlement[] = [];
  const leaves = new Map<string, SignedRequest>();
  let beat: NodeJS.Timeout;
  let link: LinkClient<FromAgent>;

  function receive(message: ToAgent): void {
    if (message.type === 'run') commands.push(message);
    if (message.type === 'runs') commands.push(...commandsOf(message));
    if (message.type === 'uploadCheckpoint' && message.put !== undefined) leaves.set(message.sha256, message.put);
    if (message.type === 'voteSettled')
      settlements.push({ fence: message.fence, outcome: message.outcome, reason: message.reason ?? null });
    if (message.type === 'votesAccepted')
      for (const fence of message.fences) settlements.push({ fence, outcome: 'accepted', reason: null });
  }

  function connect(): void {
    link = createLinkClient<ToAgent, FromAgent>({
      host: realHost(),
      connect: () => wsSocket(new WebSocket(address, { perMessageDeflate: false })),
      peer: membership.device,
      key,
      serverKey: membership.gridKey,
      hello: () => ({ capabilities, vitals: { ...UNKNOWN_VITALS, power: 'mains' as const }, held: [], epochs: {}, ...NOTHING_HELD }),
      decode: (raw) => ToAgent.parse(raw),
      onOpen: () => undefined,
      onMessage: receive,
    });
    beat = setInterval(() => void link.send({ type: 'beat', load: 0, memoryFreeBytes: totalmem(), running: 0 }), HEARTBEAT_MS);
  }

  connect();
  return {
    device: membership.device,
    async command(job) {
      const wanted = (command: AttemptSpec): boolean => command.job === job;
      await waitUntil(`${name} has a command`, () => commands.some(wanted));
      const [command] = commands.splice(commands.findIndex(wanted), 1);
      if (command === undefined) throw new Error('the command has disappeared');
      return command;
    },
    voteFor({ fence, job, shard, module, inputDigest }, bytes) {
      const output = { sha256: sha256Hex(bytes), size: bytes.length };
      const signature = Buffer.from(key.sign(voteBytes({ job, shard, fence, module: module.sha256, inputDigest, output }))).toString('hex');
      return { type: 'vote', fence, job, shard, output, bytes, seconds: 0.1, signature };
    },
    send(message) {
      if (link.send(message) !== 'accepted') throw new Error(`${name} could not send its ${message.type}`);
    },
    async settled(fence, nth = 1) {
      const mine = (): Settlement[] => settlements.filter((s) => fenceText(s.fence) === fenceText(fence));
      await waitUntil(`answer ${nth} to the vote of ${fenceText(fence)}`, () => mine().length >= nth);
      const settlement = mine()[nth - 1];
      if (settlement === undefined) throw new Error('the acknowledgement has disappeared');
      return settlement;
    },
    async leaveToUpload(sha256) {
      await waitUntil(`permission to upload ${sha256}`, () => leaves.has(sha256));
      const leave = leaves.get(sha256);
      if (leave === undefined) throw new Error('the upload permission has disappeared');
      return leave;
    },
    async leave() {
      clearInterval(beat);
      await link.close();
    },
    comeBack: connect,
  };
}
