<script lang="ts">
  import { reachWords } from '#contract/api/words/coordinator-words.ts';

  import { useSession } from '../../app/context.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import Cell from '../../parts/Cell.svelte';
  import Section from '../../parts/Section.svelte';
  import Column from '../../parts/table/Column.svelte';
  import DataTable from '../../parts/table/DataTable.svelte';

  const REFRESH_MS = 5_000;
  const polled = usePolled(useSession().http.coordinators, () => [], REFRESH_MS);
  const coordinators = $derived(polled.value ?? []);
</script>

{#if coordinators.length > 1}
  <Section title="Coordinators">
    <DataTable rows={coordinators} key={(coordinator) => coordinator.id}>
      {#snippet columns(coordinator)}
        {const { reaches, misses } = $derived(reachWords(coordinator))}
        <Column name="Address" kind="header" width="24%">{coordinator.address}</Column>
        <Column name="State" width="120px"><span>{#if coordinator.state === 'standby'}<Cell kind="failed" />{/if}{coordinator.state}</span></Column>
        <Column name="Reaches" width="24%" class="wrap">{reaches || 'none'}</Column>
        <Column name="Cannot reach" class="wrap">{misses || 'none'}</Column>
      {/snippet}
    </DataTable>
  </Section>
{/if}

<style>
  span {
    display: inline-flex;
    align-items: center;
    gap: var(--sp-2);
  }
</style>
