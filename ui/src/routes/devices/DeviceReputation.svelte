<script lang="ts">
  import type { DeviceTrust } from '#contract/api/live.ts';

  import { useNow } from '../../app/context.ts';
  import { clock, count, shortHash } from '../../parts/format.ts';
  import Section from '../../parts/Section.svelte';
  import Column from '../../parts/table/Column.svelte';
  import DataTable from '../../parts/table/DataTable.svelte';

  /** A device's reputation with each module, the lowest first. */
  const { trust }: { trust: DeviceTrust } = $props();
  const now = useNow();

  const MAX_LISTED = 20;
  const modules = $derived(trust.apps.toSorted((a, b) => Number(a.quarantine === null) - Number(b.quarantine === null) || a.belief - b.belief));
</script>

<Section title="Reputation" hint="per module: the estimated probability that a result is correct">
  {#if modules.length > 0}
    <DataTable rows={modules.slice(0, MAX_LISTED)} key={({ app }) => app}>
      {#snippet columns({ app, belief, results, strikes })}
        <Column name="Module" kind="header"><code title={app}>{shortHash(app)}</code></Column>
        <Column name="Reputation">{(Math.floor(belief * 1_000) / 10).toFixed(1)} %</Column>
        <Column name="Results">{count(results)}</Column>
        <Column name="Strikes">{count(strikes)}</Column>
      {/snippet}
    </DataTable>
    {#if modules.length > MAX_LISTED}<p class="quiet">The lowest {MAX_LISTED} of {count(modules.length)} modules.</p>{/if}
  {/if}
  {#each modules.filter(({ quarantine }) => quarantine !== null) as { app, quarantine } (app)}
    <p><b>Quarantined</b> for module <code>{app}</code>: {quarantine}. An administrator can end this on the <a href="/trust?view=quarantines">Trust page</a>.</p>
  {/each}
  {#each trust.pauses as { app, job, until } (`${app} ${job}`)}
    <p>After repeated failures it gets no work of {job === null ? `module ${shortHash(app)}` : `job ${job}`} until {clock(until, now.current)}.</p>
  {/each}
</Section>

<style>
  p:not(:first-of-type),
  :global(table) + p {
    margin-top: var(--sp-2);
  }
</style>
