import { createDeviceService } from '#actors/device/device-service.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import { PoolDemand } from '#coordinator/demand/pool-demand.ts';
import { wakerActor } from '#coordinator/demand/waker.actor.ts';
import { createSystem, type System } from '#runtime/actor/system.ts';

import { officeGrid, type OfficeMachine } from './office-grid.ts';
import type { SimulatedAgent } from './simulated-agent.ts';

/** From a wake packet until the machine runs again. */
export const RESUME_MS = 15_000;

export interface LanMachine {
  readonly agent: SimulatedAgent;
  isAsleep: boolean;
  isDeaf: boolean;
  /** The packets for it that were sent on any network. */
  packets: number;
  senses(vitals: Partial<Vitals>): void;
  sleep(): void;
  wake(): void;
}

/** An office whose pool has `--wake on`. All of its networks have the same range, and a packet reaches only its sender's network. */
export async function sleepingOffice(seed: number) {
  const office = await officeGrid(seed);
  const { store, refs, host } = office;
  await store.createPool('office', ['default'], 0);
  await store.changePool('office', { limits: { wake: 'on' } });
  await office.pass(6_000);
  const sources = { store, objects: office.objects, ...refs, clock: host.clock };
  const demand = new PoolDemand(sources, createDeviceService(sources));
  const byMac = new Map<string, { machine: LanMachine; lan: string }>();

  function startWaker(isLeader = (): boolean => true): System {
    const system = createSystem({ name: 'waker', host });
    const args = { store, devices: refs.devices, waiting: demand.waiting, isLeader, log: console };
    system.spawn({ actor: wakerActor, restart: 'permanent', args });
    return system;
  }

  async function addMachine({ router = 'a', timeZone = 'UTC', ...more }: OfficeMachine & { router?: string; timeZone?: string } = {}) {
    const agent = await office.add({ pools: ['office'], ...more });
    const [mac, lan] = [String(byMac.size).padStart(12, '0').replaceAll(/..\B/g, '$&:'), `${router} ${more.capabilities?.site}`];
    const machine: LanMachine = {
      agent,
      isAsleep: false,
      isDeaf: false,
      packets: 0,
      senses: (vitals) => agent.senses({ owner: 'away', wake: { lans: [{ mac, subnet: '192.168.1.0/24', router }], timeZone }, ...vitals }),
      sleep() {
        if (!machine.isAsleep) agent.sleep();
        machine.isAsleep = true;
      },
      wake() {
        if (machine.isAsleep) agent.wake();
        machine.isAsleep = false;
      },
    };
    agent.sendWakePacket = async (order) => {
      const target = byMac.get(order.mac);
      if (target) target.machine.packets += 1;
      if (target?.lan === lan && !target.machine.isDeaf) host.scheduler.after(RESUME_MS, () => target.machine.wake());
    };
    byMac.set(mac, { machine, lan });
    machine.senses({});
    await office.pass(100);
    return machine;
  }

  return { ...office, demand, startWaker, addMachine };
}
