<script lang="ts">
  import { currentRows } from '#contract/api/current-usage.ts';
  import type { JobSummary } from '#contract/api/live.ts';
  import { isSamePerson, ownerOf } from '#contract/api/person.ts';

  import { useMay, useSession } from '../../app/context.ts';
  import { jobHref, openJobsHref } from '../../app/links.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import { duration } from '../../parts/format.ts';
  import Problem from '../../parts/Problem.svelte';
  import Section from '../../parts/Section.svelte';
  import Column from '../../parts/table/Column.svelte';
  import DataTable from '../../parts/table/DataTable.svelte';

  /** Who uses the grid now. `jobs` are the running ones. */
  const { jobs }: { jobs: readonly JobSummary[] } = $props();
  const { http } = useSession();
  const may = useMay();
  const MAX_NAMED = 3;
  const polled = usePolled(() => http.currentUsage(), () => [], 3_000);
  const rows = $derived(polled.value ? currentRows(polled.value) : []);
  const mayLimit = $derived(may('PUT /api/keys/:id/limits'));
</script>

{#if rows.length > 0}
  <Section title="Who uses the grid" hint={mayLimit ? 'To make room at once, open a running job and choose Suspend.' : ''}>
    {#if polled.problem}<Problem problem={polled.problem} title="These figures could not be updated." again />{/if}
    <DataTable {rows}>
      {#snippet columns({ tenant, person, cores, gpus, running, suspended, waitingJobs, longestWaitSeconds })}
        {const own = $derived(jobs.filter((job) => isSamePerson(ownerOf(job), { tenant, name: person ?? '' })))}
        <Column name="Person" kind="header" width="13%" title={person}>{#if person === undefined}<span class="secondary">{waitingJobs === undefined ? 'Everyone else' : `All of ${tenant}`}</span>{:else}<a href={openJobsHref(person, tenant)}>{person}</a>{/if}</Column>
        <Column name="Tenant">{tenant}</Column>
        <Column name="Running jobs" width="15%">{#each own.slice(0, MAX_NAMED) as { id, name }, n (id)}{n === 0 ? '' : ', '}<a href={jobHref(id)}>{name}</a>{:else}–{/each}{own.length > MAX_NAMED ? ', …' : ''}</Column>
        <Column name="Cores" kind="number" width="72px"><b>{cores}</b></Column>
        <Column name="GPUs" kind="number" width="72px"><b>{gpus}</b></Column>
        <Column name="Shards" kind="number" width="16%">{running} running{suspended ? `, ${suspended} suspended` : ''}</Column>
        <Column name="Waiting jobs" kind="number">{waitingJobs ?? '–'}</Column>
        <Column name="Longest wait" hint="Without unplaceable jobs, and those behind their owner’s other jobs." kind="number">{longestWaitSeconds ? duration(longestWaitSeconds * 1_000) : '–'}</Column>
        {#if mayLimit}
          <Column name="Actions" kind="actions" width="170px">
            {#if person === undefined}<a href="/settings?tab=tenants">Weight and quotas</a>{:else}<a href="/settings?{new URLSearchParams({ tab: 'keys', find: `${person} ${tenant}`, limit: person, tenant })}">Limit cores or priority</a>{/if}
          </Column>
        {/if}
      {/snippet}
    </DataTable>
  </Section>
{/if}
