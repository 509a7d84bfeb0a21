import { randomUUID } from 'node:crypto';
import { hostname } from 'node:os';

import { SLOW_ASK } from '#actors/ask-deadlines.ts';
import { asStartRefusal } from '#runtime/database/connection-errors.ts';
import { realHost } from '#runtime/host.ts';
import { listenUrl } from '#runtime/listen-url.ts';
import { recordStart } from '#store/dump/last-start.ts';
import { forgetPlainDevices } from '#store/postgres/devices/plain-devices.ts';

import { enterCluster } from './enter-cluster.ts';
import { openBackups } from './open-backups.ts';
import { openGateway } from './open-gateway.ts';
import { openMaintenance } from './open-maintenance.ts';
import { openStorage } from './open-storage.ts';
import { createOperator, type Operator } from './operator.ts';
import { startActors, type GatewayHooks } from './start-actors.ts';
import { Shutdown, type CoordinatorOptions, type Startup } from './startup.ts';
import type { OpenedTls } from './tls.ts';

export interface Coordinator {
  readonly port: number;
  /** Ed25519 public key of the grid, hex: what receipts and agents are checked against. */
  readonly gridKey: string;
  /** The first admin key, made when there was none; shown once. */
  readonly firstKey: string | null;
  /** Undefined: plain HTTP. */
  readonly tls: Pick<OpenedTls, 'pin' | 'isSelfSigned' | 'certFile'> | undefined;
  readonly operator: Operator;
  readonly database: 'embedded' | 'given';
  /** A one-use enrolment token for a machine that is started together with the coordinator, is trusted like it, and builds environments. */
  enrolmentToken(name: string): Promise<string>;
  stop(): Promise<void>;
}

/** The composition root of the control plane. If a step fails, the parts that have started are stopped. */
export async function startCoordinator(options: CoordinatorOptions): Promise<Coordinator> {
  const { log, listen } = options;
  const startup: Startup = { ...options, coordinatorId: randomUUID(), host: realHost(), shutdown: new Shutdown() };
  const stop = (): Promise<void> => startup.shutdown.run(log);
  try {
    const storage = await openStorage(startup);
    const { tls, services } = storage;
    const backups = await openBackups(startup, storage);
    const maintenance = await openMaintenance(startup, storage, backups);
    let hooks: GatewayHooks | undefined;
    const actors = await startActors(startup, storage, () => hooks);
    const { gateway, audience, jobs } = await openGateway(startup, storage, actors, maintenance);
    const address = (): string => options.advertise ?? listenUrl(listen, gateway.port, hostname(), tls === undefined ? 'http' : 'https');
    hooks = { audience, revive: gateway.revive, address, jobs };

    await gateway.listen(listen, options.port);
    await enterCluster(startup, storage, actors, address());
    actors.startNotices();
    if (tls !== undefined) await forgetPlainDevices(storage.orm);
    if (options.restartArgs) await recordStart(storage.orm, options.restartArgs);

    const { tenants } = actors.grid;
    const operator = createOperator({ tenants, store: services.store, clock: startup.host.clock });
    // Done last: the key is shown only once, and would be lost if a later step failed.
    const firstKey = await operator.createFirstKey();
    backups?.start();

    return {
      port: gateway.port,
      gridKey: services.key.publicKey,
      firstKey,
      operator,
      tls: tls && { pin: tls.pin, isSelfSigned: tls.isSelfSigned, certFile: tls.certFile },
      database: storage.database.kind,
      async enrolmentToken(name) {
        const { token } = await tenants.createToken({ name, uses: 1, ttlSeconds: 300, trusted: true, builder: true }, SLOW_ASK);
        return token;
      },
      stop,
    };
  } catch (error) {
    await stop();
    throw asStartRefusal(error);
  }
}
