<script lang="ts">
  import { onDestroy } from 'svelte';

  import { maintenanceLines } from '#contract/api/words/maintenance-words.ts';
  import { hasEnded } from '#sdk/client/batches/progress.ts';

  import { useMay, useNow, useSession } from '../../app/context.ts';
  import { modelHref } from '../../app/links.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import { tolerantStorage } from '../../app/storage.ts';
  import { clusterMapOf } from '../../live/cluster-map.ts';
  import { poll } from '../../live/poll.ts';
  import { isTransient } from '../../live/problem.ts';
  import { reactive } from '../../live/reactive.svelte.ts';
  import { count, counted } from '../../parts/format.ts';
  import Problem from '../../parts/Problem.svelte';
  import Skeleton from '../../parts/Skeleton.svelte';
  import FleetBand from './FleetBand.svelte';
  import { attentionItems, type GridState, healthSentence, splitOpenJobs } from './attention.ts';
  import Attention from './Attention.svelte';
  import Coordinators from './Coordinators.svelte';
  import CurrentUsage from './CurrentUsage.svelte';
  import FirstRun from './FirstRun.svelte';
  import History from './History.svelte';
  import Maintenance from './Maintenance.svelte';
  import OpenJobs from './OpenJobs.svelte';

  const session = useSession();
  const map = reactive(clusterMapOf(session));
  const jobs = reactive(session.jobs.view);
  const now = useNow();
  const may = useMay();

  const REFRESH_MS = 5_000;
  const GUIDE_HIDDEN = 'corpgrid.guide-hidden';
  /** A grid with more jobs is not new. */
  const MAX_GUIDE_JOBS = 5;

  const models = usePolled(session.http.models, () => [], REFRESH_MS);
  const deployments = usePolled(session.http.deployments, () => [], 3 * REFRESH_MS);
  const coordinator = usePolled(session.http.maintenance, () => (may('GET /api/maintenance') ? [] : null), 3 * REFRESH_MS);
  const maintenance = $derived(coordinator.value === null ? [] : maintenanceLines(coordinator.value));
  const stored = usePolled(session.http.tenantStorage, () => (may('GET /api/storage') ? [undefined, 0] : null), 12 * REFRESH_MS);
  const latestBatches = usePolled(session.http.batches, () => (may('GET /v1/batches') ? [100] : null), REFRESH_MS);
  const batches = $derived((latestBatches.value?.data ?? []).filter((batch) => !hasEnded(batch)));
  let missing = $state.raw<GridState['missing']>([]);
  const readiness = poll(session.timing, {
    // Its status is 503 when a dependency is missing, which `session.http` would turn into an error.
    request: async () => ((await (await fetch('/readyz')).json()) as Partial<GridState>).missing ?? [],
    everyMs: REFRESH_MS,
    onValue: (parts) => (missing = parts),
    onProblem: () => (missing = []),
  });
  onDestroy(() => readiness.close());

  const storage = tolerantStorage(() => localStorage);
  let isGuideHidden = $state(storage.getItem(GUIDE_HIDDEN) !== null);
  function hideGuide(): void {
    isGuideHidden = true;
    storage.setItem(GUIDE_HIDDEN, 'true');
  }

  const { totals, cells } = $derived(map.current);
  const rows = $derived(jobs.current.rows);
  const isLoaded = $derived(map.current.isLoaded && jobs.current.phase !== 'loading');
  const problem = $derived(map.current.problem ?? jobs.current.problem ?? models.problem);
  const isEmpty = $derived(totals.devices === 0 && rows.length === 0);
  const isNew = $derived(isLoaded && (isEmpty || (!isGuideHidden && rows.length <= MAX_GUIDE_JOBS)));

  // Summing the usage is expensive once there is much of it, so polling ends with the first entry.
  const usage = usePolled(session.http.usage, () => (isNew && !hasChat ? [] : null), REFRESH_MS);
  const hasChat: boolean = $derived((usage.value?.length ?? 0) > 0);
  const hasJob = $derived(rows.some(({ state }) => state === 'done'));
  const isUsageKnown = $derived(usage.value !== null || usage.problem !== null);
  const showsGuide = $derived(isEmpty || (isNew && isUsageKnown && !(totals.devices > 0 && hasJob && hasChat)));

  const open = $derived(splitOpenJobs(rows));
  const serving = $derived((models.value ?? []).map(({ name, replicas }) => ({ name, ready: replicas.filter(({ state }) => state === 'ready') })).filter(({ ready }) => ready.length > 0));
  const items = $derived(attentionItems({ totals, cells, jobs: rows, models: models.value ?? [], deployments: deployments.value ?? [], missing, maintenance, storage: stored.value ?? [], now: now.current }));
</script>

<div class="page">
  <header class="toolbar">
    <h1 tabindex="-1">Overview</h1>
    {#if isLoaded}<p class="secondary">{isEmpty ? 'This grid has no devices yet.' : healthSentence(totals, open, items.length, batches.length)}</p>{/if}
  </header>
  {#if problem}<Problem {problem} title="The state of the grid could not be read." again={isTransient(problem)} />{/if}
  {#if !isLoaded}
    {#if items.length > 0}<Attention {items} />{/if}
    <Coordinators />
    {#if problem === null}<Skeleton label="The overview is loading" />{/if}
  {:else}
    {#if showsGuide}<FirstRun hasMachine={totals.devices > 0} {hasJob} {hasChat} hasModel={(models.value ?? []).length > 0} onhide={isEmpty ? null : hideGuide} />{/if}
    {#if totals.devices > 0}<FleetBand {totals} />{/if}
    {#if items.length > 0}<Attention {items} />{/if}
    <Coordinators />
    {#if !isEmpty}
      <CurrentUsage jobs={open.running} />
      <div class="work">
        <OpenJobs title="Running" jobs={open.running} empty={serving.length + batches.length === 0 ? 'No job is running, and no model is loaded.' : null}>
          {#each batches as { id, metadata, request_counts: { completed, total } } (id)}
            <li><a href="/models">{metadata?.['name'] ?? id}</a><span>batch, {count(completed)} of {counted(total, 'request')} answered</span></li>
          {/each}
          {#each serving as { name, ready } (name)}
            <li><a href={modelHref(name)}>{name}</a><span>model, {counted(ready.length, 'replica')}, {counted(ready.reduce((sum, { active }) => sum + active, 0), 'request')} running</span></li>
          {/each}
        </OpenJobs>
        <OpenJobs title="Waiting" jobs={open.waiting} empty="No job is waiting." />
      </div>
      <History />
    {/if}
    {#if maintenance.length > 0}<Maintenance lines={maintenance} />{/if}
  {/if}
</div>

<style>
  header {
    align-items: baseline;
  }
  .work {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(320px, 100%), 1fr));
    gap: var(--sp-5);
  }
</style>
