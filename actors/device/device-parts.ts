import { platformOf } from '#contract/environments/built-environment.ts';
import type { Context } from '#runtime/actor/actor.ts';

import { DeviceAttempts } from './attempts/device-attempts.ts';
import type { DeviceArgs } from './device-args.ts';
import { DeviceErasures } from './device-erasures.ts';
import { deviceExecs } from './device-execs.ts';
import { DeviceStatus } from './device-status.ts';
import type { DeviceProtocol } from './device.protocol.ts';
import { BUSY_LEASE_MS, IDLE_LEASE_MS } from './device.state.ts';
import { createDownlink } from './downlink.ts';
import { DeviceInference, type InferenceParts } from './models/device-inference.ts';
import { DevicePeers } from './peers/device-peers.ts';

/** The parts of one DeviceActor. Each owns its state. */
export interface DeviceParts extends InferenceParts {
  /** Identifies the session in messages to other actors. */
  readonly id: { readonly device: string; readonly sessionEpoch: number };
  readonly inference: DeviceInference;
  readonly attempts: DeviceAttempts;
  readonly peers: DevicePeers;
  readonly execs: ReturnType<typeof deviceExecs>;
  /** Postpones the time at which the session ends for lack of heartbeats. */
  readonly renewLease: () => void;
}

export function createParts(context: Context<typeof DeviceProtocol>, args: DeviceArgs): DeviceParts {
  const { link, hello } = args;
  const { sessionEpoch } = args.session;
  const status = new DeviceStatus(context, args);
  const { condition } = status;
  const { id: device, publicKey, principal } = status.row;
  const downlink = createDownlink({
    link,
    isOutdated: status.isOutdated,
    after: (ms, run) => context.after(ms, run),
    isSuspended: () => condition.isDisconnected,
  });
  const erasures = new DeviceErasures({
    send: downlink.send,
    now: () => context.clock.now(),
    confirm: (ids) => void args.devices.erased({ device, ids }),
    order: (scope) => void args.devices.mustErase({ device, scope }),
  });
  const inference = new DeviceInference({ context, args, status, downlink, erasures });
  const peers = new DevicePeers({ context, args, status, downlink, erasures });
  const execs = deviceExecs({ context, args, status, downlink });
  const attempts = new DeviceAttempts({
    self: context.self,
    sessionEpoch,
    hello,
    voter: {
      device,
      deviceName: status.row.name,
      publicKey,
      principal,
      platform: platformOf(hello.capabilities),
    },
    gate: () => status.gate,
    vitals: () => condition.vitals,
    isConnected: () => !condition.isDisconnected,
    onHigherEpoch: (partition, epoch) => args.services.onHigherEpoch?.(device, partition, epoch),
    wall: () => context.clock.wall(),
    jobs: args.jobs,
    placement: args.placement,
    send(message) {
      if (message.type === 'run' || message.type === 'runs') erasures.holds(message.terms.scope);
      downlink.send(message);
    },
    after: (ms, run) => context.after(ms, run),
    onChange(heldBefore) {
      // The heartbeat interval, and so the lease, depends on whether the device is busy. A lost connection does not extend the lease.
      if (heldBefore === 0 || (attempts.held.size === 0 && !condition.isDisconnected)) renewLease();
      status.changed();
    },
  });

  function renewLease(): void {
    // A device with work is detected as lost within 3 s of silence, an idle one when work is assigned to it.
    link.rest(attempts.held.size + inference.generations.size === 0 && !inference.stages.isBusy);
    void args.services.presence.set(device, String(sessionEpoch), attempts.held.size > 0 ? BUSY_LEASE_MS : IDLE_LEASE_MS);
  }

  return { context, args, id: { device, sessionEpoch }, status, downlink, erasures, inference, attempts, peers, execs, renewLease };
}
