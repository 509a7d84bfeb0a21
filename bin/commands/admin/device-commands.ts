import type { Command } from 'commander';

import { GRACE_SECONDS } from '#actors/device/draining.ts';
import { limitLines } from '#bin/terminal/agent-status-lines.ts';
import { CLI } from '#bin/terminal/cli-name.ts';
import { ownerName } from '#bin/terminal/owner-name.ts';
import { pauseWords, untilWords } from '#bin/terminal/pause-words.ts';
import { onOneLine, print, printJson, printTable } from '#bin/terminal/print.ts';
import { resourceLines, unlessUnavailable } from '#bin/terminal/resource-lines.ts';
import { MAX_GRACE_SECONDS } from '#contract/agent/agent-link.ts';
import { reachWords } from '#contract/api/words/coordinator-words.ts';
import { cannotWriteText, statusOf } from '#contract/api/device-status.ts';
import { gpusInSum } from '#contract/api/words/gpu-words.ts';
import type { DeviceSummary, DeviceTrust, GpuSummary } from '#contract/api/live.ts';
import { outdatedLines } from '#contract/api/words/outdated-words.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { FULL_SANDBOX_HINT, ownSandboxText } from '#contract/pools/own-sandbox.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { GridError } from '#runtime/errors.ts';
import { findDevice } from '#sdk/client/find-one.ts';
import { counted } from '#sdk/client/pack/amounts.ts';

import { printColumns, printResult } from '../../terminal/print.ts';
import { withGrid } from '../jobs/job-commands.ts';
import { parseNames } from '../name-lists.ts';
import { clientOf, parseWhole, type GridOptions } from '../settings.ts';
import type { HistoryOptions } from './usage-totals.ts';

const DEVICE_HELP = 'id, id prefix or name of a device';
const MAX_FAULTS = 10;

const size = (bytes: number | null): string | null => (bytes === null ? null : sizeText(bytes));

function printDevices(devices: readonly DeviceSummary[]): void {
  printColumns(devices, {
    ID: (d) => d.id,
    NAME: (d) => d.name,
    STATE: (d) => stateWords(d),
    SITE: (d) => d.site,
    OS: (d) => (d.os === null ? null : `${d.os}-${d.arch}`),
    CORES: (d) => d.cores,
    MEMORY: (d) => size(d.memoryBytes),
    GPUS: (d) => gpuWords(d.gpus),
    RUNNING: (d) => (d.suspended === undefined ? d.running : `${d.running - d.suspended} (${d.suspended} suspended)`),
    SLOTS: (d) => d.slots,
    KEY: (d) => d.fingerprint,
    POOLS: (d) => d.pools?.join(','),
    TRUSTED: (d) => (d.trusted === undefined ? null : d.trusted ? 'yes' : 'no'),
  });
  for (const [text, group] of Map.groupBy(devices, (d) => d.state !== 'revoked' && d.ownSandbox && ownSandboxText(d.ownSandbox))) {
    const subject = group.length === 1 ? `${group[0]?.name} has` : `${group.length} devices have`;
    if (text) print(onOneLine(`${subject} the sandbox grade ${text}; ${FULL_SANDBOX_HINT}`));
  }
  for (const { name, cannotWrite } of devices) if (cannotWrite !== undefined) print(onOneLine(`${name}: ${cannotWriteText(cannotWrite)}`));
  for (const { text, fix } of outdatedLines(devices)) print(onOneLine(`${text}: ${fix}`));
  printFaults(devices);
  for (const [why, group] of Map.groupBy(devices, (d) => d.whyNotWoken)) {
    const names = group
      .slice(0, 5)
      .map(({ name }) => name)
      .join(', ');
    if (why) print(onOneLine(`cannot wake ${names}${group.length > 5 ? ` and ${group.length - 5} more` : ''}: ${why}`));
  }
}

function printFaults(devices: readonly DeviceSummary[]): void {
  const faults = devices.flatMap(({ name, faults: own = [] }) => own.map((fault) => ({ name, ...fault })));
  for (const { name, job, failures, pausedUntil } of faults.sort((a, b) => b.lastAt - a.lastAt).slice(0, MAX_FAULTS)) {
    const what = `${counted(failures, 'attempt')} of ${job === null ? 'a job' : `job ${shortId(job)}`}`;
    const paused = pausedUntil === undefined ? '' : `, and is paused for that job${untilWords(pausedUntil)}`;
    const why = job === null ? '' : `; see \`${CLI} logs ${shortId(job)} --trouble\``;
    print(onOneLine(`${name} failed ${what}, which works on other machines${paused}${why}`));
  }
  if (faults.length > MAX_FAULTS) print(`and ${faults.length - MAX_FAULTS} more; \`${CLI} devices --json\` lists them as "faults"`);
}

function stateWords(device: DeviceSummary): string {
  const { paused, outsideHours, update } = device;
  if (update !== undefined && update.state !== 'failed') return 'updating';
  const status = statusOf(device);
  if (device.drainOrdered && !status.startsWith('drain')) return `${status}, drained`;
  if (status === 'outside hours') return `${status}${untilWords(outsideHours?.until ?? null)}`;
  return status === 'paused' && paused !== undefined ? pauseWords(paused) : status;
}

function gpuWords(gpus: readonly GpuSummary[]): string | null {
  const all = gpusInSum(gpus);
  if (all === null) return null;
  const used = all.usedBytes === null ? '' : `${size(all.usedBytes)} of `;
  const withheld = gpus.filter(({ notOffered }) => notOffered !== undefined).length;
  return `${all.names}: ${used}${size(all.memoryBytes)}${withheld === 0 ? '' : ` (${withheld} not offered)`}`;
}

function printGpus({ gpus, models }: DeviceSummary): void {
  if (gpus.length === 0) return;
  printColumns(gpus, {
    GPU: (_gpu, at) => at,
    NAME: (gpu) => gpu.name,
    DRIVER: (gpu) => gpu.driver,
    MEMORY: (gpu) => (gpu.unified ? 'main memory' : size(gpu.memoryBytes)),
    USED: (gpu) => size(gpu.usedBytes),
    'BY MODELS': (gpu) => size(gpu.modelBytes),
    TEMPERATURE: (gpu) => (gpu.celsius === null ? null : `${Math.round(gpu.celsius)} °C`),
    MODELS: (gpu, at) =>
      gpu.unused === null
        ? models.flatMap((m) => (m.gpus?.includes(at) === true ? [m.name] : [])).join(', ') || 'none now'
        : `none: ${gpu.unused}`,
  });
  for (const [at, { notOffered }] of gpus.entries()) {
    if (notOffered !== undefined) print(onOneLine(`GPU ${at} is not offered: ${notOffered}`));
  }
}

/** Prints the device's peer addresses, its sandbox grade, and the kinds of jobs that it accepts (`inference` means models). */
function printKinds({ kinds, sandbox, ownSandbox, peerAddresses }: DeviceSummary): void {
  if (peerAddresses !== undefined) print(`serves peers at ${peerAddresses.join(', ')}`);
  if (kinds !== null)
    print(`takes ${kinds.join(', ') || 'nothing'}${sandbox === undefined ? '' : `; sandbox: ${ownSandbox ? 'own' : sandbox}`}`);
}

function printRelease({ release, releaseKey, update }: DeviceSummary): void {
  if (release === undefined) return;
  print(`runs release ${release.slice(0, 12)}; accepts ${releaseKey === undefined ? 'no updates' : `updates signed by ${releaseKey}`}`);
  if (update?.state === 'draining' && update.reason !== undefined) print(`its update is ${update.reason}`);
  if (update?.state === 'failed') print(`its last update failed: ${onOneLine(update.reason ?? '')}`);
}

function printTrust({ principal, trusted, classes, apps, pauses }: DeviceTrust): void {
  print(`owner: ${ownerName(principal) ?? `not named (${principal})`}`);
  if (trusted) print('trusted: its results are taken as true, and it can receive the secrets of tenants');
  for (const [by, name] of Object.entries(classes ?? {})) if (name !== null) print(`class by ${by}: ${name}`);
  if (apps.length > 0) {
    printTable(
      ['MODULE', 'REPUTATION', 'RESULTS', 'STRIKES', 'QUARANTINE'],
      apps.map((a) => [a.app, a.belief.toFixed(5), a.results, a.strikes, a.quarantine ?? 'no']),
    );
  }
  if (pauses.length === 0) return;
  print(`after repeated failures, the device is temporarily excluded from these modules (undo with \`${CLI} pardon ID MODULE\`):`);
  printTable(
    ['MODULE', 'JOB', 'UNTIL'],
    pauses.map(({ app, job, until }) => [app, job ?? 'all', new Date(until).toISOString()]),
  );
}

function parseSwitch(text: string, flag: string): boolean {
  if (text === 'on' || text === 'off') return text === 'on';
  throw new GridError('BAD_REQUEST', `${flag}: ${JSON.stringify(text)} is neither on nor off`, {
    path: flag,
    fix: `give ${flag} on, or off`,
  });
}

function setCommand(devices: Command): void {
  withGrid(devices.command('set').argument('<id>', DEVICE_HELP))
    .description('rename a device, or change its pools or its trust; omitted settings are unchanged')
    .option('--name <name>', 'its new name')
    .option('--pools <names>', 'all its pools, separated by commas, or none')
    .option(
      '--trusted <on|off>',
      'a trusted device decides results alone, and can receive the secrets of every tenant whose jobs it may run',
    )
    .action(async (given: string, options: GridOptions & { name?: string; pools?: string; trusted?: string }) => {
      const change = {
        name: options.name,
        pools: options.pools === undefined ? undefined : parseNames(options.pools, 'none'),
        trusted: options.trusted === undefined ? undefined : parseSwitch(options.trusted, '--trusted'),
      };
      const client = clientOf(options);
      const device = await client.changeDevice(await findDevice(client, given), change);
      printResult(options, device, () => printDevices([device]));
    });
}

export function deviceCommands(program: Command): void {
  const devices = program.command('devices');
  setCommand(devices);
  withGrid(devices.command('history').argument('<id>', DEVICE_HELP).description('show what ran on a device, by day'))
    .option('--limit <n>', 'the number of rows to show', '50')
    .action(async (given: string, _options: unknown, command: Command) =>
      (await import('./usage-totals.ts')).showDeviceHistory(given, command.optsWithGlobals<HistoryOptions>()),
    );
  withGrid(devices.argument('[id]', DEVICE_HELP).description('list devices, or show one')).action(
    async (given: string | undefined, options: GridOptions) => {
      const client = clientOf(options);
      if (given !== undefined) {
        const id = await findDevice(client, given);
        const device = await client.device(id);
        const trust = await client.deviceTrust(id);
        const resources = await client.deviceResources(id).catch(unlessUnavailable);
        if (options.json) return printJson({ ...device, trust, resources });
        printDevices([device]);
        printGpus(device);
        printKinds(device);
        if (device.limits !== undefined) for (const line of limitLines(device.limits)) print(line);
        if (device.whyNoModels !== undefined) print(`loads no models now: ${device.whyNoModels}`);
        if (device.retired) print('retired: it was temporary, and its results stay valid');
        if (device.endsAt !== undefined) print(`its agent ends at ${new Date(device.endsAt).toISOString()}`);
        printRelease(device);
        if (resources !== undefined) for (const line of resourceLines('load', resources, 'load average')) print(line);
        return printTrust(trust);
      }
      const all = await client.devices();
      if (options.json) return printJson(all);
      if (all.length === 0) return print(`no devices yet; \`${CLI} tokens create\` prints the line that joins a machine`);
      printDevices(all);
    },
  );

  withGrid(program.command('cluster').description('show the grid’s capacity and its coordinators')).action(async (options: GridOptions) => {
    const client = clientOf(options);
    const cluster = await client.cluster();
    const coordinators = await client.coordinators();
    if (options.json) return printJson({ ...cluster, coordinators });
    const { devices, present, cores, coresClaimed, slots, running, memoryBytes, memoryClaimedBytes, gpus } = cluster;
    printTable(
      ['DEVICES', 'CONNECTED', 'CORES', 'CLAIMED', 'SLOTS', 'RUNNING', 'MEMORY', 'CLAIMED'],
      [[devices, present, cores, coresClaimed, slots, running, size(memoryBytes), size(memoryClaimedBytes)]],
    );
    if (coordinators.length > 1) {
      print('');
      const rows = coordinators.map((one) => ({ ...one, ...reachWords(one) }));
      printTable(
        ['COORDINATOR', 'STATE', 'REACHES', 'CANNOT REACH'],
        rows.map(({ address, state, reaches, misses }) => [address, state, reaches || null, misses || null]),
      );
    }
    if (gpus.length === 0) return;
    print('');
    printTable(
      ['BACKEND', 'GPUS', 'FREE', 'VRAM', 'CLAIMED', 'USED BY MODELS AND OTHERS'],
      gpus.map((g) => [g.backend, g.gpus, g.gpusFree, size(g.vramBytes), size(g.vramClaimedBytes), size(g.vramUsedBytes)]),
    );
  });

  withGrid(
    program
      .command('pardon')
      .argument('<id>', DEVICE_HELP)
      .argument('<module>', 'SHA-256 of the module')
      .description('end a device’s quarantine and its backoff after failures'),
  ).action(async (id: string, app: string, options: GridOptions) => {
    const client = clientOf(options);
    printResult(options, await client.pardon(await findDevice(client, id), app), printTrust);
  });

  withGrid(program.command('drain').argument('<id>', DEVICE_HELP).description('let a device finish its running work and assign it no more'))
    .option(
      '--grace <seconds>',
      'time allowed for running work; after that, other devices resume it from checkpoints',
      String(GRACE_SECONDS),
    )
    .action(async (id: string, options: GridOptions & { grace: string }) => {
      const graceSeconds = parseWhole(options.grace, '--grace', 0, MAX_GRACE_SECONDS);
      const client = clientOf(options);
      const device = await client.deviceAction(await findDevice(client, id), 'drain', { graceSeconds });
      printResult(options, device, () => printDevices([device]));
    });

  const about = {
    undrain: 'let a drained device accept work again',
    revoke: 'revoke a device: its key is no longer accepted',
  };
  for (const action of ['undrain', 'revoke'] as const) {
    withGrid(program.command(action).argument('<id>', DEVICE_HELP).description(about[action])).action(
      async (id: string, options: GridOptions) => {
        const client = clientOf(options);
        const device = await client.deviceAction(await findDevice(client, id), action);
        printResult(options, device, () => printDevices([device]));
      },
    );
  }
}
