<script lang="ts">
  import type { DeviceActivity } from '#contract/api/history.ts';
  import type { DeviceSummary } from '#contract/api/live.ts';
  import { layersText } from '#contract/inference/split-plan.ts';
  import { isServerJob } from '#contract/jobs/private-job.ts';

  import { useNow, useSession } from '../../app/context.ts';
  import { jobHref, modelHref } from '../../app/links.ts';
  import { reactive } from '../../live/reactive.svelte.ts';
  import { bytes, counted, duration } from '../../parts/format.ts';
  import Section from '../../parts/Section.svelte';

  /** The attempts and models on a device. */
  const { device, activity }: { device: DeviceSummary; activity: DeviceActivity } = $props();
  const jobs = reactive(useSession().jobs.view);
  const now = useNow();

  const MAX_LISTED = 32;
  const nameOf = (job: string): string => jobs.current.rows.find(({ id }) => id === job)?.name ?? job;
  const servers = $derived(activity.attempts.filter(({ job }) => isServerJob(job)));
  const inSlots = $derived(activity.attempts.filter(({ job }) => !isServerJob(job)));
  /** Short shards are leased ahead. The oldest leases have the slots, and the others wait for them. */
  const running = $derived([...servers, ...inSlots.slice(0, device.slots ?? undefined)]);
  const queued = $derived(activity.attempts.length - running.length);
  const models = $derived(device.models.filter(({ state }) => state !== 'offered'));
  const completions = $derived(device.completions ?? 0);
  const isEmpty = $derived(activity.attempts.length + activity.otherAttempts + models.length + completions === 0);
</script>

<Section title="Running now">
  <ul class="divided">
    {#each running.slice(0, MAX_LISTED) as { job, shard, leasedAt, suspended } (`${job} ${shard}`)}
      <li><a href={jobHref(job, shard)}>{nameOf(job)}, shard {shard}</a> {suspended ? 'suspended' : `for ${duration(Math.max(1_000, now.current - leasedAt))}`}</li>
    {/each}
    {#if running.length > MAX_LISTED}<li>{counted(running.length - MAX_LISTED, 'more shard')}</li>{/if}
    {#if queued > 0}<li>{counted(queued, 'shard')} queued</li>{/if}
    {#if activity.otherAttempts > 0}<li>{counted(activity.otherAttempts, 'shard')} of other tenants or transcriptions</li>{/if}
    {#each models as model, index (index)}
      <li><a href={modelHref(model.name)}>{model.name}</a>{model.layers ? ` (${layersText(model.layers)})` : ''} {model.state}{model.memoryBytes > 0 ? `, ${bytes(model.memoryBytes)}` : ''}{model.gpus?.length ? `, on GPU ${model.gpus.join(', ')}` : ''}</li>
    {/each}
    {#if completions > 0}<li>{counted(completions, 'completion')}</li>{/if}
    {#if isEmpty}<li>No shards and no models.</li>{/if}
  </ul>
</Section>

<style>
  li {
    padding: 6px 0;
    color: var(--ink-2);
  }
  a {
    margin-right: 6px;
    color: var(--ink);
    font-weight: 560;
  }
</style>
