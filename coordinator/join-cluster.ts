import { hostname } from 'node:os';

import type { DeploymentsRef } from '#actors/deployment/deployment.protocol.ts';
import { DeviceProtocol } from '#actors/device/device.protocol.ts';
import { TunnelProtocol } from '#actors/device/tunnel.protocol.ts';
import { GenerationProtocol } from '#actors/generation/generation.protocol.ts';
import type { GridCluster } from '#actors/grid-cluster.ts';
import { JobProtocol } from '#actors/job/job.protocol.ts';
import { JobsProtocol, type JobsRef } from '#actors/job/jobs.protocol.ts';
import { ModelPoolProtocol } from '#actors/model-pool/model-pool.protocol.ts';
import type { Host } from '#runtime/actor/host.ts';
import type { Protocol } from '#runtime/actor/protocol.ts';
import type { Ref } from '#runtime/actor/ref.ts';
import type { System } from '#runtime/actor/system.ts';
import { askByName, tellByName } from '#runtime/cluster/call.ts';
import type { ClusterStore, LinkFailure } from '#runtime/cluster/cluster-store.ts';
import { createCluster, type Cluster } from '#runtime/cluster/cluster.ts';
import type { EntityHost } from '#runtime/cluster/entity-host.ts';
import type { Dial } from '#runtime/cluster/peers.ts';
import type { SlicedHost } from '#runtime/cluster/slices.ts';
import { generateKeyPair, type KeyPair } from '#runtime/identity/keys.ts';
import { largestFrame } from '#runtime/link/limits.ts';
import type { SocketLike } from '#runtime/link/socket.ts';
import { wsSocket } from '#runtime/link/ws-socket.ts';
import { openWebSocket } from '#runtime/net/open-web-socket.ts';
import { tlsProblem } from '#runtime/net/pin.ts';
import { proxyFor } from '#runtime/net/proxy.ts';
import type { Log } from '#runtime/observe/log.ts';
import { PARTITIONS } from '#store/store.ts';

import { DEPLOYMENT, deploymentHost } from './deployment-host.ts';

const PEER_PATH = '/peer';

/** The entity kind of jobs. An entity's id is its job's id. */
const JOB = 'job';
/** Activation reads every unfinished job of a partition, and may have to wait for the database to recover. */
const PARTITION_CHANGE_TIMEOUT_MS = 600_000;

export interface JoinClusterOptions {
  readonly id: string;
  /** The URL at which other coordinators reach this one; known once it listens. */
  readonly address: () => string;
  readonly host: Host;
  readonly slices: SlicedHost;
  readonly system: System;
  readonly store: ClusterStore;
  readonly log: Log;
  readonly jobs: () => JobsRef;
  /** Absent in the simulation's scenarios without deployments. */
  readonly deployments?: (() => DeploymentsRef) | undefined;
  /** Whether the presence store, if there is one, reports another coordinator as gone. */
  readonly isAbsent?: (node: string) => boolean;
  /** Opens a socket to another coordinator; default: a WebSocket. */
  readonly dial?: Dial;
  /** Default: a new key for this process, which other coordinators verify through the database. */
  readonly key?: KeyPair;
}

export interface JoinedCluster extends GridCluster {
  readonly cluster: Cluster;
}

/** This coordinator as a node of the cluster. Nothing happens before `cluster.start()`. */
export function joinCluster(options: JoinClusterOptions): JoinedCluster {
  const { id, address, host, slices, system, store, log, jobs, isAbsent, dial = dialWebSocket, key = generateKeyPair() } = options;
  const jobHost: EntityHost = {
    activate: (epochs) => jobs().gained(epochs, { timeoutMs: PARTITION_CHANGE_TIMEOUT_MS }),
    async deactivate(partitions) {
      if (partitions.length > 0) await jobs().released(partitions, { timeoutMs: PARTITION_CHANGE_TIMEOUT_MS });
    },
    tell: (_job, name, payload) => tellByName(jobs(), JobsProtocol, name, payload),
    ask: (_job, name, payload, timeoutMs) => askByName(jobs(), JobsProtocol, name, payload, timeoutMs),
  };
  const cluster = createCluster({
    host,
    slices,
    system,
    store,
    node: {
      id,
      get address() {
        return address();
      },
      host: hostname(),
      weight: 1,
    },
    key,
    partitions: PARTITIONS,
    hosts: new Map([[JOB, jobHost], ...(options.deployments ? [[DEPLOYMENT, deploymentHost(options.deployments)] as const] : [])]),
    protocols: [DeviceProtocol, GenerationProtocol, JobProtocol, ModelPoolProtocol, TunnelProtocol],
    dial,
    log,
    ...(isAbsent && { isAbsent }),
    // Messages from the other coordinator to the jobs here may be lost. Reload the jobs from the store; devices resend the rest.
    onBroken: () => void jobs().reload(),
  });

  return {
    cluster,
    tellJob: (job, name, payload) => void cluster.tell(JOB, job, name, payload),
    askJob: (job, name, payload, timeoutMs) => cluster.ask(JOB, job, name, payload, timeoutMs),
    others: <P extends Protocol>(name: string, protocol: P): ReadonlyMap<string, Ref<P>> =>
      new Map(cluster.peers.map((node) => [node, cluster.actors.on(node, name, protocol)])),
  };
}

export function dialWebSocket(address: string, onRefused: () => void, onFailed: (failure: LinkFailure) => void): SocketLike {
  const url = new URL(PEER_PATH, address);
  url.protocol = url.protocol === 'https:' ? 'wss:' : 'ws:';
  const ws = openWebSocket(url, { perMessageDeflate: false, maxPayload: largestFrame(), handshakeTimeout: 2_000 });
  ws.once('error', (error: NodeJS.ErrnoException) => {
    // A refused connection shows that the machine is up and the process is gone, unless a proxy refused it.
    if (error.code === 'ECONNREFUSED' && proxyFor(url) === undefined) onRefused();
    if (error.syscall === 'getaddrinfo') onFailed('name');
    else onFailed(tlsProblem(error, address) === null ? 'connection' : 'certificate');
  });
  return wsSocket(ws);
}
