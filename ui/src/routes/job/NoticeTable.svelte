<script lang="ts">
  import { useNow, useSession } from '../../app/context.ts';
  import { jobHref } from '../../app/links.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import { clock } from '../../parts/format.ts';
  import Problem from '../../parts/Problem.svelte';
  import Section from '../../parts/Section.svelte';
  import Column from '../../parts/table/Column.svelte';
  import DataTable from '../../parts/table/DataTable.svelte';

  /** The newest notices, or those of one job, and how their delivery went. */
  const { job }: { job?: string } = $props();
  const now = useNow();
  const polled = usePolled(useSession().http.notices, () => [{ job }], 5_000);
</script>

{#if polled.problem}<Problem problem={polled.problem} title="The notices could not be read." again />{/if}
{#if polled.value?.length}
  <Section title={job === undefined ? 'Latest notices' : 'Notices'}>
    <DataTable rows={polled.value} key={(notice) => notice.id}>
      {#snippet columns(notice)}
        <Column name="Event" kind="header" class="wrap"><a href={notice.job === null ? '/schedules' : jobHref(notice.job)}>{notice.name}</a> {notice.type.split('.')[1]}{notice.warning ? ', with warnings' : ''}</Column>
        <Column name="Time">{clock(notice.at, now.current, 'seconds')}</Column>
        <Column name="To" class="wrap">{notice.to}</Column>
        <Column name="Delivery" width="40%" class="wrap">
          {notice.state}{#if notice.attempts > 1}, {notice.attempts} attempts{/if}{#if notice.nextAt !== null && notice.error}; next at {clock(notice.nextAt, now.current, 'seconds')}{/if}
          {#if notice.error}<p class="quiet">{notice.error}</p>{/if}
        </Column>
      {/snippet}
    </DataTable>
  </Section>
{:else if polled.value && job === undefined}
  <p>There is no notice yet.</p>
{/if}
