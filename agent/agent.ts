import path from 'node:path';

import { watchFiles } from '#agent/access/file-stamp.ts';
import { openJobAccess } from '#agent/access/job-access.ts';
import { openSoftware } from '#agent/access/software-folders.ts';
import { attemptActor } from '#agent/attempt/attempt.actor.ts';
import { withoutJobData } from '#agent/attempt/without-job-data.ts';
import { BulkWork } from '#agent/bulk/bulk-work.ts';
import { FULL_SPEED, UPDATE_RULE } from '#agent/bulk/speed-rules.ts';
import { BundleCache } from '#agent/bundle/bundle-cache.ts';
import { CACHE_FOLDERS, type Caches } from '#agent/bundle/caches.ts';
import { watchRoom } from '#agent/bundle/disk-room.ts';
import { sharedObjects } from '#agent/bundle/object-cache.ts';
import { uploadBatch, uploadOutput } from '#agent/bundle/upload-file.ts';
import { changeLimits, readLimits } from '#agent/control/limits-file.ts';
import type { LimitsWatch } from '#agent/control/limits-watch.ts';
import { LocalControl } from '#agent/control/local-control.ts';
import { logActivity } from '#agent/drivers/activity-log.ts';
import { EnvironmentCache } from '#agent/environments/environment-cache.ts';
import { JobData } from '#agent/erasure/job-data.ts';
import { openEpochs } from '#agent/link/epochs.ts';
import { handBack } from '#agent/link/hand-back.ts';
import { hostSignalWait } from '#agent/link/host-signal.ts';
import { type Journal, openJournal } from '#agent/link/journal.ts';
import { linkActor } from '#agent/link/link.actor.ts';
import { rotateKey } from '#agent/link/rotate-key.ts';
import type { ModelEngines } from '#agent/models/model-engines.ts';
import { ModelFiles } from '#agent/models/model-files.ts';
import { modelsActor } from '#agent/models/models.actor.ts';
import { listSlices } from '#agent/models/slice-files.ts';
import { StageStore } from '#agent/models/stage-store.ts';
import { UpstreamOffers } from '#agent/models/upstream-offers.ts';
import { sendWakePacket, wakeReporter } from '#agent/network/wake-on-lan.ts';
import { PeerService } from '#agent/peers/peer-service.ts';
import { obstacleOf } from '#agent/sandbox/sandbox-problem.ts';
import { readPause } from '#agent/state/pause.ts';
import { openStateFolder, type StateFolder } from '#agent/state/state-folder.ts';
import { findGpus, type GpuWatch, watchGpus } from '#agent/telemetry/gpus/find-gpus.ts';
import { openSensors, type Sensors } from '#agent/telemetry/sensors.ts';
import { pausedBy, watchPause } from '#agent/telemetry/watch-pause.ts';
import { watchVitals } from '#agent/telemetry/watch-vitals.ts';
import type { Pause, Vitals } from '#contract/agent/vitals.ts';
import { DEFAULT_SEQUENCES } from '#contract/gguf/default-context.ts';
import type { Host, Cancellable } from '#runtime/actor/host.ts';
import { createSystem, type System } from '#runtime/actor/system.ts';
import { realHost } from '#runtime/host.ts';
import { loadOrCreateKey } from '#runtime/identity/keys.ts';
import { type OtelTracing, tracingOfProcess } from '#runtime/observe/tracing.ts';
import { diskOf } from '#runtime/os/disk-space.ts';
import { useIdleIoClass } from '#runtime/os/io-class.ts';

import type { AgentOptions } from './agent-options.ts';
import { LayerCache } from './bundle/layer-cache.ts';
import { readCapabilities } from './capabilities.ts';
import { type Compute, openEngines, openRunner, planCompute, printGpus, searchSandbox, stageStarter } from './compute.ts';
import type { SelectedDrivers } from './driver-registry.ts';
import { followUpstream } from './follow-upstream.ts';
import { gridConnection } from './grid-connection.ts';
import { join, saveAddress } from './grid-membership.ts';
import { engineOf, listModels, loadsProjectors, withContextSize } from './own-models.ts';

export interface Agent {
  readonly device: string;
  readonly name: string;
  /** @param mayDeliver whether to send the last results and checkpoints first; false if the grid refuses the agent */
  stop(mayDeliver?: boolean): Promise<void>;
}

const DEFAULT_BUNDLES_DISK_BYTES = 10 * 1024 ** 3;
const DEFAULT_ENVIRONMENTS_DISK_BYTES = 20 * 1024 ** 3;

/** The composition root of the agent. */
export async function startAgent(options: AgentOptions): Promise<Agent> {
  const { log, isLocal, threads, dedicated: isDedicated, host = realHost(), sequences = DEFAULT_SEQUENCES } = options;
  const folder = await openStateFolder(options.stateFolder);
  const gpuSearch = findGpus({ platform: process.platform, root: options.systemRoot });
  const sandboxSearch = searchSandbox(options, folder.work);
  let gpus: GpuWatch | undefined;
  let openedSensors: Sensors | undefined;
  let tracing: OtelTracing | undefined;
  const upstreams = new UpstreamOffers();
  const followers: Cancellable[] = [];
  let hasJoined = false;
  try {
    let key = loadOrCreateKey(folder.keys, 'device');
    // Check the models before enrolling, so that a bad option does not use up the token.
    const modelFolder = path.join(folder.root, CACHE_FOLDERS.models);
    const { own, cached } = await listModels(options, modelFolder);
    for (const url of options.upstreams ?? []) followers.push(await followUpstream(url, options, host, upstreams));
    const accessContext = { stateFolder: folder.root, scheduler: host.scheduler, log };
    const access = await openJobAccess(options.access, accessContext);
    const listSoftware = await openSoftware(options.software ?? [], accessContext);
    const membership = await join(folder.root, key, options);
    hasJoined = true;
    const foundGpus = await gpuSearch;
    const journal = await openJournal(folder.root, log, { clock: host.clock });
    const unsettled = journal.pending().length;
    key = await rotateKey({ folder: folder.keys, key, membership, unsettled, wanted: options.newKey === true, log });
    gpus = watchGpus(foundGpus.gpus, { clock: host.clock, root: options.systemRoot });
    const compute = await planCompute(options, foundGpus, sandboxSearch);
    const models = own.map((model) => withContextSize(model, compute.usableGpus, options));
    const whileInUse = options.whileInUse === true || options.dedicated === true;
    const isUnattended = (): boolean => openedSensors?.isUnattended() === true;
    const control = await LocalControl.open({ host, folder: folder.root, systemRoot: options.systemRoot, whileInUse, isUnattended, log });
    const runnerFolders = { trialFolder: folder.work, settingsFolder: folder.settings };
    const runner = await openRunner(options, compute, { ...runnerFolders, host, isOverDiskLimit: control.isOverDiskLimit, listSoftware });
    const stages = await openStages(options, compute, modelFolder);
    const capabilities = readCapabilities({
      ...offerOf(options, compute, runner),
      models,
      cachedModels: cached,
      runsStages: stages !== undefined,
      sequences,
      access: access.offer,
    });
    printGpus(capabilities.gpus, foundGpus.problems, log);
    const sensors = (openedSensors = openSensors({ clock: host.clock, folder, root: options.systemRoot, gpus, whileInUse, isLocal, log }));
    const { caches } = control;
    const cacheUsers = { folder, journal, compute, closeIdle: () => runner.closeIdle() };
    const { bundles, environments, layers, jobData } = await openCaches(options, cacheUsers, host, caches);
    const modelFiles = { folder: modelFolder, quotaBytes: options.modelsDiskBytes, own: own.map(({ file }) => file), admit: caches.admit };
    const readRoom = await watchRoom(() => diskOf(folder.work), [bundles, environments, layers]);
    let engines: ModelEngines | undefined = undefined;
    const readVitals = async (): Promise<Vitals> => ({ ...(await sensors.read(environments)), ...(await readRoom()), ...engines?.vitals });
    const { limits, watch, isWatched } = await watchMachine(options, folder.root, host, control, readVitals);
    const epochs = await openEpochs(folder.root, log);
    tracing = tracingOfProcess();
    const system = createAgentSystem(options, host, tracing);
    const grid = gridConnection(membership, key, host, log);
    const { holdings } = jobData;
    const bulk = await openBulkWork(host, isWatched, log);
    engines = openEngines(options, compute, { host, bulk, caches });
    const offered = [...models, ...cached];
    const serving = { offered, gpus: compute.plan, engines, stages, sequences, threads, isDedicated, plansFile: folder.plans };
    const peerPace = bulk.pace('data for other machines', FULL_SPEED);
    const transfer: typeof grid.transfer = () => ({ ...grid.transfer(), pace: peerPace });
    const peerService = new PeerService({ ...membership, port: options.peers, key, host, transfer, bundles, holdings, log });

    const link = system.spawn({
      id: 'link',
      actor: linkActor,
      restart: 'permanent',
      args: {
        capabilities,
        upstreams,
        watchFiles: (command) => watchFiles(options, command, host.clock.wall()),
        vitals: limits.vitals,
        watchVitals: limits.watch(watch),
        readLoad: sensors.readLoad,
        key,
        gridUrl: grid.url,
        epochs,
        journal,
        runner: logActivity(access.applyTo(runner, grid.url), { clock: host.clock, log }),
        cacheFolder: folder.cache,
        bundles: caches.add('bundles', bundles),
        environments: caches.add('environments', environments),
        layers: caches.add('builds', layers),
        contribute: control.contribute,
        onPoolLimits: (sets) => limits.setPools(sets),
        sendWakePacket: (order) => sendWakePacket(order, options.systemRoot),
        jobData,
        peerService,
        workFolder: folder.work,
        upload: (file, put, terms, output) => uploadOutput(file, output, put, { ...grid.transfer(), ...terms }),
        uploadBatch: (outputs, put, terms) => uploadBatch(outputs, put, { ...grid.transfer(), ...terms }),
        bulk,
        onUpdate: (order, report) =>
          options.updates?.receive(order, report, { ...grid.transfer(), pace: bulk.pace('an update', UPDATE_RULE) }),
        log,
        isLastRun: options.ending !== undefined,
        awaitHostSignal: hostSignalWait(host, log),
        attempt: attemptActor,
        models: modelsActor,
        modelArgs: {
          host,
          ...serving,
          engineFor: await engineOf(options, host, isWatched),
          files: (inUse) => caches.add('models', new ModelFiles({ ...modelFiles, inUse })),
          usage: control.models,
          gridUrl: grid.url,
          peers: peerService.downloads,
          bulk,
          signatory: { device: membership.device, key },
          log,
        },
        openLink: grid.openLink,
        onRefused: options.onRefused,
        onState: options.onState,
      },
    });
    if (options.checkOnly !== true) control.start(link, limits, options.ending);

    return {
      device: membership.device,
      name: membership.name,
      async stop(mayDeliver) {
        for (const follower of followers) follower.cancel();
        await handBack(link, host, mayDeliver);
        await control.stop();
        await system.shutdown();
        await control.save();
        await Promise.all([runner.close(), engines?.close()]);
        await jobData.close();
        tracing?.close();
        gpus?.stop();
        sensors.stop();
        if (options.checkOnly === true && grid.hasConnected())
          await Promise.all([saveAddress(folder.root, membership), saveOwnerAny(options, folder.root)]);
        await folder.release();
      },
    };
  } catch (error) {
    for (const follower of followers) follower.cancel();
    gpus?.stop();
    openedSensors?.stop();
    tracing?.close();
    await sandboxSearch; // The self-test writes to the folder.
    await (hasJoined ? folder.release() : folder.abandon());
    throw error;
  }
}

type Offer = Omit<Parameters<typeof readCapabilities>[0], 'models' | 'runsStages' | 'sequences' | 'access'>;

/** The capabilities that follow from the options and the machine. */
function offerOf(options: AgentOptions, compute: Compute, runner: SelectedDrivers): Offer {
  return {
    kinds: runner.kinds,
    driverFeatures: runner.features,
    version: options.version,
    slots: options.slots,
    takesModels: options.modelsDiskBytes > 0,
    hasUpstreams: (options.upstreams ?? []).length > 0,
    loadsProjectors: loadsProjectors(options),
    maxMemoryBytes: options.maxMemoryBytes,
    gpus: compute.usableGpus,
    site: options.site,
    sandbox: compute.confinement?.sandbox.grade,
    ownSandbox: compute.ownSandbox,
    withoutCommands: compute.confinement && obstacleOf(compute.confinement),
    installation: options.updates?.installation,
    checkOnly: options.checkOnly,
  };
}

async function openBulkWork(host: Host, isWatched: boolean, log: AgentOptions['log']): Promise<BulkWork> {
  if (isWatched) await useIdleIoClass().catch((error: unknown) => log.warn({ error }, 'the agent uses the disk at normal priority'));
  return new BulkWork(host, isWatched);
}

/** Opens the caches of jobs' files, and the record of whose data they hold. */
async function openCaches(
  { bundlesDiskBytes = DEFAULT_BUNDLES_DISK_BYTES, environmentsDiskBytes = DEFAULT_ENVIRONMENTS_DISK_BYTES }: AgentOptions,
  { folder, journal, compute, closeIdle }: { folder: StateFolder; journal: Journal; compute: Compute; closeIdle: () => Promise<void> },
  host: Host,
  { admit }: Pick<Caches, 'admit'>,
): Promise<{
  readonly bundles: BundleCache;
  readonly environments: EnvironmentCache;
  readonly layers: LayerCache;
  readonly jobData: JobData;
}> {
  const now = (): number => host.clock.wall();
  const cacheOptions = { now, admit };
  const at = (name: string): string => path.join(folder.root, name);
  const environments = await new EnvironmentCache({
    folder: at(CACHE_FOLDERS.environments),
    maxBytes: environmentsDiskBytes,
    relocates: compute.confinement?.sandbox.own !== undefined,
    now,
    admit: (bytes): Promise<void> => layers.makeRoom(bytes).then(() => cacheOptions.admit(bytes)),
  }).open();
  const leftByEnvironments = async (): Promise<number> => environments.maxBytes - (await environments.bytes());
  const layers = await new LayerCache({ folder: at(CACHE_FOLDERS.builds), maxBytes: leftByEnvironments, ...cacheOptions }).open();
  const bundles = new BundleCache({ folder: at(CACHE_FOLDERS.bundles), maxBytes: bundlesDiskBytes, ...cacheOptions });
  const jobData = await JobData.open({
    folder: at('holdings'),
    now,
    caches: { builds: layers, bundles, environments, modules: sharedObjects(folder.cache) },
    journal,
    closeIdle,
  });
  return { bundles, environments, layers, jobData };
}

/** Takes the first reading of the machine, with its user's pause and limits. `watch` reports the later ones. */
async function watchMachine(
  options: AgentOptions,
  folder: string,
  host: Host,
  control: LocalControl,
  readSensors: () => Promise<Vitals>,
): Promise<{ limits: LimitsWatch; watch: ReturnType<typeof watchPause>; isWatched: boolean }> {
  const endsAt = options.ending?.at;
  const vitals = async (): Promise<Vitals> => ({ ...(await readSensors()), ...(endsAt !== undefined && { endsAt }) });
  const read = (): Promise<Pause | null> => readPause(folder, host.clock.wall());
  const sensed = await vitals();
  const paused = await read();
  if (paused !== null) {
    const until = paused.until === null ? {} : { until: new Date(paused.until).toISOString() };
    options.log.warn(until, 'this machine is paused by its owner; resume it with `corpgrid agent resume`');
  }
  if (options.checkOnly !== true) await saveOwnerAny(options, folder);
  const limits = await control.readLimits(pausedBy(sensed, paused), options.adminLimits);
  const withWake = wakeReporter(host.clock, options.systemRoot);
  const readLaterVitals = async (): Promise<Vitals> => withWake(await vitals(), limits.sets);
  const watch = watchPause(host, { sensed, paused, sensors: (listener) => watchVitals(host, readLaterVitals, listener), read });
  return { limits, watch, isWatched: sensed.owner !== 'unwatched' };
}

async function saveOwnerAny({ ownerAny }: AgentOptions, folder: string): Promise<void> {
  // Only `agent set` replaces limits that cannot be read, which keep the machine paused.
  if (ownerAny && (await readLimits(folder))) await changeLimits(folder, { ownerAny });
}

function createAgentSystem({ log, onFailed }: AgentOptions, host: Host, tracing: OtelTracing | undefined): System {
  return createSystem({
    name: 'agent',
    host,
    ...(tracing && { tracing }),
    onCrash: (crash) => log.error({ ...crash, error: withoutJobData(crash.error) }, 'actor crashed'),
    onGaveUp: onFailed,
    onDeadLetter: ({ error: _error, ...letter }) => log.debug(letter, 'dead letter'),
  });
}

/** What the agent needs to compute stages of split models. Undefined if it has no model cache, or uses a llama-server. */
async function openStages(
  options: AgentOptions,
  compute: Compute,
  modelFolder: string,
): Promise<{ stageStore: StageStore; start: ReturnType<typeof stageStarter> } | undefined> {
  if (options.modelsDiskBytes <= 0 || options.llamaServer !== undefined) return undefined;
  return { stageStore: new StageStore(await listSlices(modelFolder)), start: stageStarter(options, compute) };
}
