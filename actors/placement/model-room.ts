import type { Demand } from './demand.ts';
import { type FleetNode, freeMemoryMiB, freeVramMiB, without } from './fleet-node.ts';

/**
 * Keeps jobs that call the grid's models from taking the memory that those models need. Models use no slots, so only memory matters. Jobs
 * do not name their models, so every model gets one host: the available machine with the most GPU memory, and then the most memory, that
 * could load it if no attempt ran there. The host takes an attempt of such a job only if the model still fits beside it.
 */

interface Room {
  readonly mainMiB: number;
  /** The total for all GPUs that run models. */
  readonly gpuMiB: number;
}

/** The memory that a model could get, if necessary by evicting others. */
function roomOf(node: FleetNode): Room {
  const gpuMiB = node.gpus.reduce((sum, gpu, at) => sum + (node.models.gpus.includes(at) ? freeVramMiB(gpu) + gpu.use.modelsMiB : 0), 0);
  return { mainMiB: freeMemoryMiB(node) + node.ledger.main.modelsMiB, gpuMiB };
}

function fits(needMiB: number, { mainMiB, gpuMiB }: Room): boolean {
  return needMiB <= mainMiB || needMiB <= gpuMiB;
}

function isAvailable({ kinds, draining, suspended, vitals }: FleetNode): boolean {
  return kinds.includes('inference') && !draining && !suspended && vitals.paused === undefined && vitals.owner !== 'present';
}

/** `stored`: the memory that each model of the grid's store needs, in MiB, by name. */
export function assignModelHosts(nodes: readonly FleetNode[], stored: ReadonlyMap<string, number>): void {
  const workers = nodes.filter(({ slots, access }) => slots > 0 && access !== undefined).length;
  for (const { models } of nodes) Object.assign(models, { hostedMiB: [], isOnlyWorker: workers === 1 });
  const hosts = nodes.filter(isAvailable).map((node) => ({ node, room: roomOf(without(node, 'shards')), gpuMiB: gpuMemoryOf(node) }));
  hosts.sort((a, b) => b.gpuMiB - a.gpuMiB || b.node.memoryMiB - a.node.memoryMiB || (a.node.device < b.node.device ? -1 : 1));
  const hosted = new Set<string>();
  for (const { node, room } of hosts) {
    for (const [name, needMiB] of [...node.models.own, ...(node.models.downloads ? stored : [])]) {
      if (hosted.has(name) || !fits(needMiB, room)) continue;
      hosted.add(name);
      node.models.hostedMiB.push(needMiB);
    }
  }
}

function gpuMemoryOf({ gpus, models }: FleetNode): number {
  return models.gpus.reduce((sum, at) => sum + (gpus[at]?.totalMiB ?? 0), 0);
}

/** Whether one more attempt would leave too little memory for a model that the machine hosts. */
export function crowdsOutModel(node: FleetNode, demand: Demand): boolean {
  const { hostedMiB, isOnlyWorker } = node.models;
  // The job may want a smaller model, and could otherwise never start.
  if (hostedMiB.length === 0 || (isOnlyWorker && node.ledger.main.shardsMiB === 0)) return false;
  const { mainMiB, gpuMiB } = roomOf(node);
  const perGpuMiB = demand.vramMiB ?? Math.max(0, ...node.gpus.map(({ totalMiB }) => totalMiB));
  const left = { mainMiB: mainMiB - demand.memoryMiB, gpuMiB: gpuMiB - demand.gpus * perGpuMiB };
  return hostedMiB.some((needMiB) => !fits(needMiB, left));
}
