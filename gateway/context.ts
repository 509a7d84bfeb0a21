import type { BlockList } from 'node:net';
import type { IncomingMessage, ServerResponse } from 'node:http';

import type { AnswersRef } from '#actors/audit/answers.protocol.ts';
import type { DeploymentService } from '#actors/deployment/deployment-service.ts';
import type { DeviceService, DevicesRef } from '#actors/device/devices.protocol.ts';
import type { GenerationArgs } from '#actors/generation/generation-args.ts';
import type { GenerationRef } from '#actors/generation/generation.protocol.ts';
import type { RevivedArgs } from '#actors/generation/revived-generation.actor.ts';
import type { UsageRef } from '#actors/generation/usage.protocol.ts';
import type { JobService } from '#actors/job/jobs.protocol.ts';
import type { ModelDownloadRef } from '#actors/model-download/model-download.protocol.ts';
import type { FoundModels } from '#actors/model-pool/found-models.ts';
import type { ModelsRef } from '#actors/model-pool/model-pool.protocol.ts';
import type { GridPlacement } from '#actors/placement/placement.protocol.ts';
import type { PoolService } from '#actors/services/pools/pool-service.ts';
import type { RetentionRef } from '#actors/retention/retention.protocol.ts';
import type { Services } from '#actors/services.ts';
import type { KnownKeys } from '#actors/tenant/known-keys.ts';
import type { TenantRef } from '#actors/tenant/tenant.protocol.ts';
import type { ActorCrash } from '#contract/api/actor-summary.ts';
import type { CurrentUsage } from '#contract/api/current-usage.ts';
import type { Maintenance } from '#contract/api/upkeep/maintenance.ts';
import type { Host } from '#runtime/actor/host.ts';
import type { System } from '#runtime/actor/system.ts';
import type { Cluster } from '#runtime/cluster/cluster.ts';
import type { GridError } from '#runtime/errors.ts';
import type { SocketLike } from '#runtime/link/socket.ts';
import type { MayRead } from '#runtime/objects/object-handler.ts';
import type { AutoscalerReport, PoolScale, PoolSummary } from '#contract/api/pools.ts';

import type { JobOwners } from './access/job-owners.ts';
import type { OidcSettings } from './access/oidc-settings.ts';

/** The certificate chain and private key of the server, in PEM form. */
export interface ServerTls {
  readonly cert: string;
  readonly key: string;
  /** See runtime/net/pin.ts. */
  readonly pin: string;
  /** No authority vouches for the certificate, so clients need the pin. */
  readonly isSelfSigned: boolean;
}

/** The actors, services and settings that the routes and sockets work with. */
export interface GatewayArgs {
  readonly services: Services;
  readonly host: Host;
  readonly jobs: JobService;
  readonly deployments: DeploymentService;
  readonly devices: DevicesRef;
  readonly deviceService: DeviceService;
  readonly pools: PoolService;
  readonly demand: DemandService;
  /** The current usage as the people of this tenant may see it; undefined for all tenants. */
  readonly currentUsage: (tenant: string | undefined) => Promise<CurrentUsage>;
  readonly tenants: TenantRef;
  readonly knownKeys: KnownKeys;
  readonly jobOwners: JobOwners;
  readonly placement: Pick<GridPlacement, 'policiesChanged'>;
  readonly models: ModelsRef;
  readonly foundModels: FoundModels;
  readonly usageLog: UsageRef;
  readonly answers: AnswersRef;
  readonly generate: (args: Omit<GenerationArgs, 'services' | 'usageLog' | 'answers' | 'attemptId'>) => GenerationRef;
  readonly revive: (args: Omit<RevivedArgs, 'services' | 'usageLog' | 'answers' | 'attemptId' | 'localModels'>) => GenerationRef;
  /** Whether another coordinator is alive. */
  readonly lives: (coordinator: string) => boolean;
  readonly modelDownloads: ModelDownloadRef;
  readonly retention: RetentionRef;
  /** The actors of this process. The gateway starts only those of tunnels. */
  readonly actors: Pick<System, 'spawn' | 'inspect' | 'find' | 'examine' | 'accounting' | 'deadLetters'>;
  /** The recent crashes of those actors, newest first. */
  readonly recentCrashes: () => readonly ActorCrash[];
  /** Serves the coordinator's own signed URLs of objects; undefined if it has none. */
  readonly serveObject: ((request: IncomingMessage, response: ServerResponse, mayRead: MayRead) => Promise<void>) | undefined;
  /** Undefined if this coordinator runs alone. */
  readonly cluster?: Pick<Cluster, 'id' | 'nodes' | 'standby' | 'onStandby' | 'contact' | 'storage'>;
  /** Accepts the sockets of other coordinators; undefined if this one runs alone. */
  readonly acceptPeer?: (socket: SocketLike) => void;
  /** The error to report while the disk of the data folder is full; null while it is not. */
  readonly diskFull: () => Promise<GridError | null>;
  readonly maintenance: () => Promise<Maintenance>;
  /** Undefined: plain HTTP. */
  readonly tls?: ServerTls | undefined;
  /** A device has connected from another host without TLS. */
  readonly onPlainDevice?: (device: string) => void;
  readonly publicUrl?: string | undefined;
  /** Undefined: no sign-in through OpenID Connect. */
  readonly oidc?: OidcSettings | undefined;
  readonly uiFolder: string;
  /** Caches the npm packages that joined machines need. */
  readonly packagesFolder: string;
  /** For the nameless files of uploads in progress. */
  readonly scratchFolder: string;
  /** Other origins whose pages may call the OpenAI and Anthropic APIs from a browser. */
  readonly allowedOrigins: readonly string[];
  /** The reverse proxies whose `X-Forwarded-For` is believed; undefined for none. */
  readonly trustedProxies?: BlockList | undefined;
  /** How long responses are kept for clients to refer to; 0 to keep none. */
  readonly keepAnswersMs: number;
  readonly version: string;
  readonly randomId: () => string;
  readonly randomBytes: (length: number) => Uint8Array;
}

export interface DemandService {
  /** Adds each pool's demand, of one tenant or of all. */
  annotate(pools: readonly PoolSummary[], tenant: string | null): Promise<PoolSummary[]>;
  scale(pool: string, report: AutoscalerReport): Promise<PoolScale>;
  /** What counts against the bound of the pool's autoscaler. */
  machinesOf(pool: string): Promise<{ readonly requested: number; readonly devices: readonly unknown[] }>;
}
