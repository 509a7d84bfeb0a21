import type { Demand } from './demand.ts';
import { fitsGpu, freeCores, freeVramMiB, type FleetNode } from './fleet-node.ts';

/** Further inputs to a machine's score. */
export interface Preferences {
  /** How far this machine's results for this app are trusted, from 0 to 1. */
  readonly credibility: number;
  /** A moving average of the cores that GPU attempts request per GPU. */
  readonly coresPerGpu: number;
  /** The cache key of the job's environment, if it has one. */
  readonly environment?: string | undefined;
  /** The machine has started a persistent worker of the job. */
  readonly hasWorker?: boolean;
  /** 0 for a typical server, and 1 less for each doubling of the expected time (`speedScore`). */
  readonly speed?: number;
}

/** The prior that the quorum assumes for a new device. */
export const NEW_DEVICE_CREDIBILITY = 0.8;

/**
 * How good this machine is for the demand; higher is better. The parts and their weights:
 *
 * | part | weight | why |
 * |---|---|---|
 * | has no user, for a session | 1000 | a suspension would stop a person's work, which outweighs all other parts |
 * | has the only worker of a job | 100 | another machine would lack its state |
 * | needs the room of an idle session | -8 | the session may take it back at any time |
 * | half the expected time, by speed, user and hours | 6 | long shards go to servers, and a job's last shards to fast machines |
 * | credibility of the device for the app | 4 | a vote of a trusted device needs no second one |
 * | has a persistent worker of the job | 3 | no second start-up |
 * | near the data (site) | 2 | less data to transfer |
 * | has the job's environment | 2 | no download before the start |
 * | free share of its slots, when no GPU is asked for | 1 | spread: less work is lost with a machine |
 * | idle processor | 1 | others on the machine, and attempts that share it, are not slowed down |
 * | cool | 1/2 | a hot machine throttles, then suspends its work |
 * | mains, for work that may run on battery | 1/2 | |
 * | no user present, for work that may run beside one | 1/2 | |
 * | GPUs that the choice wastes | -1/4 each | see `gpuCost` |
 */
export function score(node: FleetNode, demand: Demand, preferences: Preferences): number {
  const { constraints, gpus } = demand;
  const { vitals } = node;
  const near = constraints.nearSites !== undefined && node.site !== null && constraints.nearSites.includes(node.site) ? 1 : 0;
  const idle = 1 - Math.min(1, node.load);
  const cool = vitals.celsius === null ? 0.5 : Math.min(1, Math.max(0, (constraints.maxCelsius - vitals.celsius) / 50));
  let value = 6 * (preferences.speed ?? 0) + 4 * preferences.credibility + 2 * near + idle + 0.5 * cool;
  if (preferences.environment !== undefined && vitals.environments?.includes(preferences.environment) === true) value += 2;
  if (demand.policy.isAttended && vitals.owner === 'unwatched') value += 1_000;
  if (node.lent.slots > 0 && (node.freeSlots <= node.lent.slots || freeCores(node) - node.lent.cores < demand.cores)) value -= 8;
  if (preferences.hasWorker === true) value += demand.followsWorker === true ? 100 : 3;
  if (vitals.power === 'mains') value += 0.5;
  if (vitals.owner === 'away' || vitals.owner === 'unwatched') value += 0.5;
  if (gpus === 0) value += node.slots === 0 ? 0 : node.freeSlots / node.slots;
  if (node.gpus.length > 0) value -= gpuCost(node, demand, preferences.coresPerGpu) / 4;
  return value;
}

/**
 * The fragmentation that this choice causes, in GPUs. It adds up the remainder on the tightest GPU; twice the GPUs left free on the
 * machine, so that empty machines stay available for large jobs; and the free GPUs that are left with too few cores. Based on
 * "fragmentation gradient descent" (Weng et al., USENIX ATC 2023), with one typical task instead of a histogram, which takes a twentieth of
 * the time and does as well on the paper's trace.
 */
function gpuCost(node: FleetNode, demand: Demand, coresPerGpu: number): number {
  let free = 0;
  let tightest = 1;
  let taken = 0;
  for (const gpu of node.gpus) {
    // A GPU of unknown size would make the score NaN, and the machine would get no work at all.
    if (gpu.totalMiB === 0) continue;
    const left = freeVramMiB(gpu);
    free += left / gpu.totalMiB;
    if (demand.gpus === 0 || !fitsGpu(demand, gpu)) continue;
    const share = demand.vramMiB ?? gpu.totalMiB;
    const sliver = (left - share) / gpu.totalMiB;
    if (sliver < tightest) {
      tightest = sliver;
      taken = share / gpu.totalMiB;
    }
  }
  const cores = freeCores(node) - demand.cores;
  if (demand.gpus === 0) return free === 0 ? 0 : free + coreShortageCost(free, cores, coresPerGpu);
  const left = Math.max(0, free - taken * demand.gpus);
  return tightest * 10 + 2 * left + coreShortageCost(left, cores, coresPerGpu);
}

/** GPUs that stay free for lack of cores count twice: they are wasted and they take up capacity. */
function coreShortageCost(gpus: number, cores: number, coresPerGpu: number): number {
  return gpus < 0.001 ? 0 : Math.max(0, coresPerGpu - cores / gpus) * gpus * 2;
}
