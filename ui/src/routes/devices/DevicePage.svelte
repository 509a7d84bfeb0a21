<script lang="ts">
  import { isConnected, statusOf } from '#contract/api/device-status.ts';
  import type { DeviceSummary } from '#contract/api/live.ts';

  import { useMay, useSession } from '../../app/context.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import ResourceCharts from '../../charts/ResourceCharts.svelte';
  import { isTransient } from '../../live/problem.ts';
  import { Action } from '../../parts/action.svelte.ts';
  import Cell from '../../parts/Cell.svelte';
  import Command from '../../parts/Command.svelte';
  import { STATUS_GLYPHS } from '../../parts/device-glyphs.ts';
  import Fold from '../../parts/Fold.svelte';
  import Problem from '../../parts/Problem.svelte';
  import Section from '../../parts/Section.svelte';
  import Skeleton from '../../parts/Skeleton.svelte';
  import DeviceHistory from '../usage/DeviceHistory.svelte';
  import AvailabilityStrip from './AvailabilityStrip.svelte';
  import DeviceActions from './DeviceActions.svelte';
  import DeviceFacts from './DeviceFacts.svelte';
  import DeviceFaults from './DeviceFaults.svelte';
  import DeviceGpus from './DeviceGpus.svelte';
  import DeviceReputation from './DeviceReputation.svelte';
  import DeviceWork from './DeviceWork.svelte';

  /** One device. The page polls, because the feed of device events would bring those of the whole fleet. */
  const { device: id }: { device: string } = $props();
  const { http } = useSession();
  const may = useMay();
  const action = new Action();

  const NOW_MS = 2_000;
  const RECORDS_MS = 10_000;
  const summary = usePolled(http.device, () => [id], NOW_MS);
  /** The response of an action replaces it until the next poll. */
  let device = $derived(summary.value);
  const status = $derived(device === null ? null : statusOf(device));
  const onceFound = (): [string] | null => (status === null ? null : [id]);
  const activity = usePolled(http.deviceActivity, onceFound, NOW_MS);
  const availability = usePolled(http.deviceAvailability, () => (may('GET /api/devices/:id/availability') ? onceFound() : null), RECORDS_MS);
  const resources = usePolled(http.deviceResources, () => (may('GET /api/devices/:id/resources') ? onceFound() : null), NOW_MS);
  const trust = usePolled(http.deviceTrust, onceFound, RECORDS_MS);

  const isMissing = $derived(summary.problem?.code === 'NOT_FOUND' || summary.problem?.code === 'BAD_REQUEST');
  const readProblem = $derived(summary.problem ?? activity.problem ?? availability.problem ?? resources.problem ?? trust.problem);
  const connected = $derived(status !== null && isConnected(status));

  function saved(changed: DeviceSummary): void {
    device = changed;
    summary.refresh();
    trust.refresh();
    availability.refresh();
  }
</script>

<svelte:head><title>{device?.name ?? 'Device'} · CorpGrid</title></svelte:head>

<div class="page">
  <header class="flow">
    <div>
      <p class="trail"><a href="/devices">Devices</a>{#if device}&nbsp;/ <span>{device.name}</span>{/if}</p>
      <div class="title flow">
        <h1 tabindex="-1">{device?.name ?? (isMissing ? 'There is no such device' : 'Device')}</h1>
        {#if device && status}<p class="state beside"><Cell kind={STATUS_GLYPHS[status]} />{status}</p>{/if}
      </div>
    </div>
    {#if device}<DeviceActions {device} {action} onchanged={saved} />{/if}
  </header>
  {#if action.problem}<Problem problem={action.problem} />{/if}
  {#if readProblem && !isMissing}<Problem problem={readProblem} title="The device could not be read." again={isTransient(readProblem)} />{/if}
  {#if device}
    {#if device.faults}<DeviceFaults faults={device.faults} />{/if}
    <DeviceFacts {device} principal={trust.value?.principal} />
    {#if resources.value?.times.length}<Section title="CPU and memory" hint="of the whole machine, since it connected"><ResourceCharts use={resources.value} cpu="Load average" cpuUnit={device.os === 'win32' ? 'busy cores' : 'running or waiting processes'} /></Section>{/if}
    {#if activity.value}<DeviceWork {device} activity={activity.value} />{/if}
    <DeviceHistory device={id} />
    {#if device.gpus.length > 0}<DeviceGpus gpus={device.gpus} jobBytes={activity.value?.gpuJobBytes ?? []} />{/if}
    {#if availability.value}<Section title="Availability" hint="the last 24 hours"><AvailabilityStrip spans={availability.value.spans} /></Section>{/if}
    {#if trust.value && trust.value.apps.length + trust.value.pauses.length > 0}<DeviceReputation trust={trust.value} />{/if}
    {#if connected}
      <Fold title="For the machine’s user" hint="commands that pause or limit it">
        <div class="owner">
          {#if device.paused === undefined}
            <p>The machine’s user has priority. This command pauses the agent for one hour, and its running work moves to other devices.</p>
            <Command text="corpgrid agent pause --for 1h" />
          {:else}
            <p>This command ends the pause.</p>
            <Command text="corpgrid agent resume" />
          {/if}
          <p>This command limits what the grid takes of the machine, and when. <code>corpgrid agent status</code> shows what runs there.</p>
          <Command text="corpgrid agent set --cores 4 --hours 'Mon-Fri 19:00-07:00,Sat-Sun'" />
        </div>
      </Fold>
    {/if}
  {:else if readProblem === null}
    <Skeleton label="The device is loading" />
  {/if}
</div>

<style>
  header {
    justify-content: space-between;
    align-items: end;
    gap: var(--sp-3);
  }
  .title {
    align-items: center;
    gap: 2px var(--sp-4);
  }
  .owner {
    display: grid;
    gap: var(--sp-3);
    max-width: 640px;
    color: var(--ink-2);
  }
</style>
