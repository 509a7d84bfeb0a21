import type { IdentifyFiles } from '#agent/access/file-stamp.ts';
import type { AttemptArgs } from '#agent/attempt/attempt.actor.ts';
import type { AttemptProtocol } from '#agent/attempt/attempt.protocol.ts';
import type { BulkWork } from '#agent/bulk/bulk-work.ts';
import type { BundleCache } from '#agent/bundle/bundle-cache.ts';
import type { LayerCache } from '#agent/bundle/layer-cache.ts';
import type { Transfer } from '#agent/bundle/transfer.ts';
import type { WaitingOutput } from '#agent/bundle/output-parts.ts';
import type { Contribute } from '#agent/state/contribution.ts';
import type { JobRunner } from '#agent/drivers/driver.ts';
import type { EnvironmentCache } from '#agent/environments/environment-cache.ts';
import type { JobData } from '#agent/erasure/job-data.ts';
import type { ModelsArgs } from '#agent/models/models.actor.ts';
import type { ModelsProtocol } from '#agent/models/models.protocol.ts';
import type { UpstreamOffers } from '#agent/models/upstream-offers.ts';
import type { PeerService } from '#agent/peers/peer-service.ts';
import type { AgentHello, AttemptSpec, Capabilities, FromAgent, ToAgent } from '#contract/agent/agent-link.ts';
import type { LimitSet } from '#contract/agent/machine-limits.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import type { WakeOrder } from '#contract/agent/wake.ts';
import type { ObjectRef, SignedRequest } from '#contract/primitives.ts';
import type { ActorDefinition } from '#runtime/actor/actor.ts';
import type { KeyPair } from '#runtime/identity/keys.ts';
import type { LinkClient, LinkClientOptions } from '#runtime/link/client.ts';
import type { Log } from '#runtime/observe/log.ts';

import type { Epochs } from './epochs.ts';
import type { AwaitHostSignal } from './host-signal.ts';
import type { Journal } from './journal.ts';

/** The link events that the LinkActor handles. */
export type LinkEvents = Required<
  Pick<LinkClientOptions<ToAgent, FromAgent>, 'onOpen' | 'onMessage' | 'onSuspended' | 'onRefused' | 'onRoom'>
>;

export interface LinkArgs {
  readonly capabilities: Capabilities;
  readonly upstreams?: UpstreamOffers | undefined;
  /** Identifies the files that the command of a model server may load now. */
  readonly watchFiles?: ((command: AttemptSpec) => IdentifyFiles) | undefined;
  /** The vitals at the agent's start. */
  readonly vitals: Vitals;
  /** Reports later vitals, until the returned function is called. */
  readonly watchVitals: (listener: (vitals: Vitals) => void) => () => void;
  /** The free memory is from the last reading of the vitals. On Linux, `now` reads it again. */
  readonly readLoad: (when?: 'now') => { readonly load: number; readonly memoryFreeBytes: number };
  readonly key: KeyPair;
  readonly gridUrl: () => string;
  readonly epochs: Epochs;
  readonly journal: Journal;
  readonly runner: JobRunner;
  readonly cacheFolder: string;
  readonly bundles: BundleCache;
  readonly environments: EnvironmentCache;
  readonly layers?: LayerCache | undefined;
  /** Absent in the simulation, which has no disk. */
  readonly jobData?: JobData | undefined;
  readonly peerService?: PeerService | undefined;
  readonly workFolder: string;
  /** Uploads a file with a presigned request. */
  readonly upload: (file: string, put: SignedRequest, terms: UploadTerms, output: ObjectRef) => Promise<void>;
  readonly uploadBatch: (outputs: readonly WaitingOutput[], put: SignedRequest, terms: UploadTerms) => Promise<void>;
  readonly bulk?: BulkWork | undefined;
  /** The agent may never run here again, so it delivers its results before it stops. */
  readonly isLastRun?: boolean;
  readonly awaitHostSignal?: AwaitHostSignal | undefined;
  readonly log: Log;
  readonly attempt: ActorDefinition<typeof AttemptProtocol, AttemptArgs>;
  readonly models: ActorDefinition<typeof ModelsProtocol, ModelsArgs>;
  readonly modelArgs: Omit<ModelsArgs, 'send' | 'logs' | 'isInUse' | 'room' | 'memory' | 'contribute'>;
  readonly contribute?: Contribute;
  /** Called with the policies of the machine's pools, which then become part of the vitals. */
  readonly onPoolLimits?: (limits: readonly LimitSet[]) => void;
  readonly sendWakePacket?: ((order: WakeOrder) => Promise<void>) | undefined;
  readonly openLink: (events: LinkEvents, hello: () => AgentHello) => LinkClient<FromAgent>;
  /** Called when the grid has refused this device permanently. */
  readonly onRefused: (reason: string) => void;
  readonly onState: (connected: boolean) => void;
  readonly onUpdate?: (order: Extract<ToAgent, { type: 'update' | 'restart' }>, report: (message: FromAgent) => void) => void;
}

export type UploadTerms = Pick<Transfer, 'signal' | 'pace'>;
