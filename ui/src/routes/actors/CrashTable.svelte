<script lang="ts">
  import type { ActorCrash } from '#contract/api/actor-summary.ts';

  import { useNow } from '../../app/context.ts';
  import Button from '../../parts/Button.svelte';
  import { clock } from '../../parts/format.ts';
  import Column from '../../parts/table/Column.svelte';
  import DataTable from '../../parts/table/DataTable.svelte';

  const { crashes, href }: { crashes: readonly ActorCrash[]; href: (path: string) => string } = $props();
  const now = useNow();

  const INITIAL_ROWS = 5;
  let showsAll = $state(false);
</script>

<DataTable rows={showsAll ? crashes : crashes.slice(0, INITIAL_ROWS)}>
  {#snippet columns(crash)}
    <Column name="Actor" kind="header" width="22%" title={crash.path}>{#if crash.outcome === 'restart'}<a href={href(crash.path)}>{crash.path}</a>{:else}{crash.path}{/if}</Column>
    <Column name="Time" width="140px">{clock(crash.at, now.current, 'seconds')}</Column>
    <Column name="During" width="140px">{crash.during}</Column>
    <Column name="Outcome" width="96px">{crash.outcome}</Column>
    <Column name="Error" class="wrap">{crash.error}</Column>
  {/snippet}
</DataTable>
{#if crashes.length > INITIAL_ROWS}
  <p><Button onclick={() => (showsAll = !showsAll)}>{showsAll ? 'Show fewer' : `Show the last ${crashes.length}`}</Button></p>
{/if}

<style>
  p {
    margin-top: var(--sp-3);
  }
</style>
