import type { DeviceRef } from '#actors/device/device.protocol.ts';

import type { FleetNode } from './fleet-node.ts';
import type { SessionOf } from './placement.protocol.ts';

/** The newest session of each device that is connected to this coordinator. */
export class DeviceLinks {
  readonly #nodes: ReadonlyMap<string, FleetNode>;
  readonly #live = new Map<string, { readonly sessionEpoch: number; readonly ref: DeviceRef }>();
  #departed = new Map<string, DeviceRef>();

  constructor(nodes: ReadonlyMap<string, FleetNode>) {
    this.#nodes = nodes;
  }

  /** Returns false if the device has a newer session. */
  open({ device, sessionEpoch }: SessionOf, ref: DeviceRef): boolean {
    if ((this.#live.get(device)?.sessionEpoch ?? -1) > sessionEpoch) return false;
    this.#live.set(device, { sessionEpoch, ref });
    return true;
  }

  /** @param mayGetLeases a claim is in flight */
  close(device: string, mayGetLeases: boolean): void {
    const ref = this.refOf(device);
    if (mayGetLeases && ref !== undefined) this.#departed.set(device, ref);
    this.#live.delete(device);
  }

  /** The sessions that ended during the last claim. */
  takeDeparted(): ReadonlyMap<string, DeviceRef> {
    const departed = this.#departed;
    this.#departed = new Map();
    return departed;
  }

  refOf(device: string): DeviceRef | undefined {
    return this.#live.get(device)?.ref;
  }

  /** Undefined for a session that has ended or was replaced. */
  nodeOf({ device, sessionEpoch }: SessionOf): FleetNode | undefined {
    return this.#live.get(device)?.sessionEpoch === sessionEpoch ? this.#nodes.get(device) : undefined;
  }

  /**
   * Notifies the machines with models or GPUs, where a model load or the estimate of other programs' use may depend on the claims of
   * shards.
   */
  claimsChanged(devices: Iterable<string>): void {
    for (const device of devices) {
      const node = this.#nodes.get(device);
      if (node !== undefined && (node.gpus.length > 0 || node.kinds.includes('inference'))) this.refOf(device)?.claimsChanged();
    }
  }
}
