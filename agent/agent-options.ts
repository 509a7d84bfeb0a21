import type { PeerPort } from '#agent/peers/peer-service.ts';
import type { InstallForSandbox } from '#agent/sandbox/bubblewrap/find-bubblewrap.ts';
import type { FoundSandbox, SandboxMachine } from '#agent/sandbox/find-sandbox.ts';
import type { MachineLimits } from '#contract/agent/machine-limits.ts';
import type { OwnerAccess } from '#agent/access/job-access.ts';
import type { Transfer } from '#agent/bundle/transfer.ts';
import type { GpuSelection } from '#agent/inference/gpu-plan.ts';
import type { FromAgent } from '#contract/agent/agent-link.ts';
import type { Installation, RestartMessage, UpdateMessage } from '#contract/agent/agent-update.ts';
import type { RunnableKind } from '#contract/jobs/requirements.ts';
import type { Host } from '#runtime/actor/host.ts';
import type { Log } from '#runtime/observe/log.ts';
import type { EndConditions } from '#agent/control/ending.ts';

/** How an agent that was installed by a join line (the one-line installer) handles updates. */
export interface AgentUpdates {
  readonly installation: Installation;
  receive(order: UpdateMessage | RestartMessage, report: (message: FromAgent) => void, transfer: Omit<Transfer, 'signal'>): void;
}

export interface AgentOptions {
  readonly stateFolder: string;
  /** The grid's URL. It is required at the first start, and remembered afterwards. */
  readonly url: string | undefined;
  /** Addresses of other coordinators of the same grid. */
  readonly more?: readonly string[];
  /** Pins the grid's TLS certificate; remembered like the address. `none` forgets a remembered pin. */
  readonly pin?: string | undefined;
  /** Enrolment token; needed at the first start only. */
  readonly token: string | undefined;
  readonly name: string | undefined;
  readonly slots: number | undefined;
  /** The job kinds to accept; undefined for all that this machine supports. */
  readonly jobs?: readonly RunnableKind[] | undefined;
  /** The machine's site, for jobs with site constraints. */
  readonly site?: string | undefined;
  /** The hosts and folders that jobs may ask for; undefined for none. */
  readonly access?: OwnerAccess | undefined;
  /** The absolute paths of further folders that commands may read. */
  readonly software?: readonly string[] | undefined;
  /** Where the machine may serve chunks to other devices, if an admin allows that too. */
  readonly peers?: PeerPort | undefined;
  /** GGUF files, or folders of them, to offer. */
  readonly models: readonly string[];
  /** The GPUs that models may use: all suitable ones, none, or those with these indices. */
  readonly gpu?: GpuSelection;
  /** Accept CUDA and Metal kernels. */
  readonly nativeKernels?: boolean;
  /** A llama-server program that runs model files instead of the built-in engine. */
  readonly llamaServer?: string | undefined;
  /** Base URLs, including `/v1`, of OpenAI-compatible servers whose models are offered too. */
  readonly upstreams?: readonly string[];
  readonly upstreamKey?: string | undefined;
  /** Disk space for model files from the grid; with 0, none are downloaded. */
  readonly modelsDiskBytes: number;
  /** The most main memory to offer; undefined for all of it. */
  readonly maxMemoryBytes?: number | undefined;
  /** Disk space for cached bundles of jobs. */
  readonly bundlesDiskBytes?: number | undefined;
  /** Disk space for cached environments of jobs. */
  readonly environmentsDiskBytes?: number | undefined;
  /** The context size of `models`; undefined to fit it to this machine. */
  readonly contextSize: number | undefined;
  /** Undefined: `DEFAULT_SEQUENCES`, or fewer for a model whose default context would not fit otherwise. */
  readonly sequences: number | undefined;
  /** CPU threads per model; undefined for the default. */
  readonly threads?: number | undefined;
  readonly version: string;
  readonly updates?: AgentUpdates | undefined;
  /** Ask the grid for no work. */
  readonly checkOnly?: boolean;
  /** Replace the key of this machine before it connects. */
  readonly newKey?: boolean;
  /** Accept work even while the machine's user is present. */
  readonly whileInUse?: boolean;
  /** Whether jobs with `constraints.owner: any` may run while the user is present. It is saved with the user's limits. */
  readonly ownerAny?: 'allow' | 'forbid' | undefined;
  /** Limits that apply beside those of the machine's user, who cannot change them. */
  readonly adminLimits?: MachineLimits | undefined;
  /** The machine serves only the grid. This implies `whileInUse`, and models run at normal priority. */
  readonly dedicated?: boolean;
  /**
   * True for the agent of `up --with-agent`, which also works on battery, and runs only admins' commands in the sandbox of `own` (below).
   */
  readonly isLocal?: boolean | undefined;
  readonly ending?: EndConditions | undefined;
  readonly log: Log;
  /** The clock and scheduler; default: the real ones. */
  readonly host?: Host;
  /** When commands may run in the weaker sandbox grade `own`, which is for the user's own code; undefined for never. */
  readonly own?: SandboxMachine['own'];
  readonly installForSandbox?: InstallForSandbox;
  /** Called in place of the log's warning if the machine lacks the full sandbox for commands. */
  readonly onNoFullSandbox?: ((found: FoundSandbox) => void) | undefined;
  /** The root of /sys; tests pass a fake tree. */
  readonly systemRoot?: string | undefined;
  /** `onRefused`: the grid refused this device permanently. `onState`: the link opened or was lost. */
  readonly onRefused: (reason: string) => void;
  readonly onState: (connected: boolean) => void;
  /** Called once if the actors fail permanently. The caller should exit the process, so that its service manager restarts it. */
  readonly onFailed: (error: unknown) => void;
}
