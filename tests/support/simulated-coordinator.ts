import { DeploymentService } from '#actors/deployment/deployment-service.ts';
import type { DeploymentsRef } from '#actors/deployment/deployment.protocol.ts';
import { IDLE_LEASE_MS } from '#actors/device/device.state.ts';
import { bufferLink } from '#actors/device/buffered-link.ts';
import { createJobService } from '#actors/job/job-service.ts';
import type { JobService } from '#actors/job/jobs.protocol.ts';
import type { PlacementState } from '#actors/placement/placement.state.ts';
import type { WaitTimes } from '#actors/placement/sharing/waits.ts';
import type { Services } from '#actors/services.ts';
import { laneOfCommand } from '#contract/agent/agent-lanes.ts';
import { GRID_LINK_LIMITS } from '#contract/agent/agent-limits.ts';
import { readFromAgent } from '#contract/agent/agent-link-readers.ts';
import { AgentHello, type FromAgent, type ToAgent } from '#contract/agent/agent-link.ts';
import { deploymentRoutes, spawnDeployments } from '#coordinator/deployment-host.ts';
import { spawnGrid, type GridRefs } from '#coordinator/grid.ts';
import { joinCluster } from '#coordinator/join-cluster.ts';
import type { CrashReport } from '#runtime/actor/crash-report.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { createSystem, type System } from '#runtime/actor/system.ts';
import type { Cluster } from '#runtime/cluster/cluster.ts';
import { sliceHost } from '#runtime/cluster/slices.ts';
import { withDatabaseRetry } from '#runtime/database/connection-errors.ts';
import { createCommitQueue } from '#runtime/database/commit-queue.ts';
import { generateKeyPair, type KeyPair } from '#runtime/identity/keys.ts';
import { createLinkServer } from '#runtime/link/server.ts';
import type { Objects } from '#runtime/objects/objects.ts';
import type { Log } from '#runtime/observe/log.ts';
import { createInProcessPresence } from '#runtime/presence/in-process-presence.ts';
import type { PresenceRenewal } from '#runtime/presence/presence.ts';
import type { VirtualHost } from '#runtime/simulation/virtual-host.ts';
import type { Change, Outcome } from '#store/changes.ts';
import type { MemoryConnection, MemoryDatabase } from '#tests/support/memory-store/memory-store.ts';
import type { Pace } from '#tests/support/memory-store/transaction.ts';

import type { SimulatedNetwork } from './simulated-network.ts';
import { simulatedPresence, type SimulatedPresence } from './simulated-presence.ts';
import { testVault } from './test-vault.ts';
import { virtualProcess, type VirtualProcess } from './virtual-process.ts';

const silent: Log = { debug: () => {}, info: () => {}, warn: () => {}, error: () => {}, child: () => silent };

/** The number of attempts of idempotent work during a database outage, as in the real coordinator. */
const MAX_HELD_LENGTH = 100;

export interface CoordinatorWorld {
  readonly host: VirtualHost;
  readonly network: SimulatedNetwork;
  readonly database: MemoryDatabase;
  /** The clock of the database's machine. */
  readonly databaseClock: Clock;
  readonly objects: Objects;
  /** Null: the coordinator is the only one and tracks presence in memory, like a real one without Redis. */
  readonly presence: SimulatedPresence | null;
  readonly key: KeyPair;
  readonly random: (length: number) => Uint8Array;
  /** The drift of its machine's clock; see `virtualProcess`. Default: none. */
  readonly drift?: () => number;
  /** Default: it hosts no deployments. */
  readonly deployments?: { readonly shardsPerJob: number | undefined } | undefined;
  readonly waitTimes?: WaitTimes | undefined;
  /** The delays and errors that the database injects for this process. */
  readonly paceOf: (coordinator: SimulatedCoordinator) => Pace;
  readonly onCrash: (coordinator: SimulatedCoordinator, report: CrashReport) => void;
  readonly onEnd: (system: System) => void;
}

/**
 * One coordinator process with the real actors, commit queue, links and cluster, assembled as in `coordinator/start-actors.ts` but without the
 * gateway. It listens at `address` for agents, and at `address peer` for other coordinators.
 */
export class SimulatedCoordinator {
  readonly name: string;
  readonly address: string;
  readonly process: VirtualProcess;
  readonly #world: CoordinatorWorld;
  readonly #connection: MemoryConnection;
  readonly #leases: MemoryConnection;
  system: System | null = null;
  refs: GridRefs | null = null;
  placement: PlacementState | undefined;
  jobService: JobService | null = null;
  deployments: DeploymentService | null = null;
  cluster: Cluster | null = null;
  #deploymentsActor: DeploymentsRef | null = null;

  constructor(name: string, address: string, world: CoordinatorWorld) {
    this.name = name;
    this.address = address;
    this.#world = world;
    this.process = virtualProcess(world.host, name, world.drift?.());
    this.#connection = world.database.connect(world.paceOf(this));
    this.#leases = world.database.connect(world.paceOf(this));
  }

  /** Resolves when it has joined the cluster. Rejects where a real coordinator would exit. */
  async boot(): Promise<void> {
    const { network, objects, key, random, onCrash, presence: shared } = this.#world;
    const { host } = this.process;
    const { store } = this.#connection;
    const retrying = <T>(work: () => Promise<T>): Promise<T> => withDatabaseRetry(work, { host, attempts: MAX_HELD_LENGTH });
    const known = async (): Promise<PresenceRenewal[]> =>
      (await store.listDevices())
        .filter(({ state }) => state === 'present' || state === 'draining')
        .map(({ id, sessionEpoch }) => ({ id, token: String(sessionEpoch), ttlMs: IDLE_LEASE_MS }));
    const commitQueue = createCommitQueue<Change, Outcome>({ host, commit: (batch) => store.commit(batch), maxBatch: 500, maxDelayMs: 10 });
    const presence = shared === null ? createInProcessPresence(host) : simulatedPresence({ shared, host, name: this.name, known });
    const slices = sliceHost(host);
    const system = createSystem({ name: this.name, host: slices.host, onCrash: (report) => onCrash(this, report) });
    this.system = system;
    const joined = joinCluster({
      id: this.name,
      address: () => this.address,
      host,
      slices,
      system,
      store: this.#leases.cluster(this.#world.databaseClock),
      log: silent,
      jobs: () => refs.jobs,
      deployments: this.#world.deployments && (() => this.#deploymentsActor as DeploymentsRef),
      dial: (address, onRefused) => network.dial(this.process, `${address} peer`, onRefused),
      key: generateKeyPair(random),
    });
    const { cluster } = joined;
    this.cluster = cluster;
    const services: Services = {
      secrets: testVault(store),
      store,
      commitQueue,
      objects,
      presence,
      key,
      log: silent,
      retrying,
      epochs: cluster.epochs,
    };
    const refs: GridRefs = spawnGrid(system, {
      services,
      audience: { job: () => {}, jobChanged: () => {}, jobsGone: () => {}, device: () => {} },
      randomBytes: random,
      waitTimes: this.#world.waitTimes,
      onPlacement: (placement) => void (this.placement = placement),
      peers: { ...joined, owned: cluster.owned, publish: (name, ref, protocol) => cluster.actors.publish(name, ref, protocol) },
    });
    this.refs = refs;
    presence.onDue((due) => void refs.devices.due(due));
    this.jobService = createJobService({ services, jobs: refs.allJobs, placement: refs.placement, feed: refs.feed, clock: host.clock });
    if (this.#world.deployments !== undefined) {
      const { shardsPerJob } = this.#world.deployments;
      this.#deploymentsActor = spawnDeployments(system, { services, jobs: this.jobService, owned: cluster.owned, shardsPerJob });
      this.deployments = new DeploymentService(services, deploymentRoutes(cluster), host.clock);
    }
    const link = createLinkServer<FromAgent, ToAgent>({
      host,
      key,
      decode: readFromAgent,
      lane: laneOfCommand,
      limits: GRID_LINK_LIMITS,
      async authenticate(peer) {
        const device = await store.findDevice(peer);
        if (device === null || device.state === 'revoked') return { refuse: 'the device is unknown or revoked' };
        return { publicKey: device.publicKey };
      },
      entropy: random,
      onSession(session, hello) {
        refs.devices.opened({ session: bufferLink(session), hello: AgentHello.parse(hello) });
      },
    });
    const { contact } = cluster;
    network.listen(this.address, this.process, (socket) => {
      contact.note();
      if (cluster.standby !== null) return socket.close();
      link.accept({ ...socket, onMessage: (receive) => socket.onMessage((data) => (contact.note(), receive(data))) });
    });
    contact.prompts.push(() => network.answersPing(this.address) && contact.note());
    cluster.onStandby(() => link.endSessions('this coordinator is on standby'));
    network.listen(`${this.address} peer`, this.process, (socket) => cluster.accept(socket));
    await cluster.start();
  }

  /** Does what the real coordinator does when a database outage ends. */
  databaseIsBack(): void {
    this.process.enter(() => {
      this.refs?.jobs.reload();
      this.jobService?.reload();
      this.#deploymentsActor?.reload();
    });
  }

  crash(silently: boolean): void {
    if (this.process.state === 'dead') return;
    if (this.system !== null) this.#world.onEnd(this.system);
    this.process.kill();
    this.#connection.close();
    this.#leases.close();
    this.#world.network.died(this.process, silently);
  }
}
