<script lang="ts">
  import { useNow, useSession } from '../../app/context.ts';
  import { deploymentHref } from '../../app/links.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import Empty from '../../parts/Empty.svelte';
  import { clock, count, DASH, duration } from '../../parts/format.ts';
  import ReadState from '../../parts/ReadState.svelte';
  import Column from '../../parts/table/Column.svelte';
  import DataTable from '../../parts/table/DataTable.svelte';

  const now = useNow();
  const { http } = useSession();
  const polled = usePolled(http.deployments, () => []);
</script>

<div class="page">
  <header class="toolbar"><h1 tabindex="-1">Deployments</h1></header>
  {#if polled.problem || polled.value === null}
    <ReadState {polled} what="deployments" rows={6} />
  {:else if polled.value.length === 0}
    <Empty title="No deployments yet" commands={['corpgrid deploy ./tickets.js --name support']}>
      A deployment runs the actors of your module on the grid: one entity for each id, with durable state and timers.
    </Empty>
  {:else}
    <DataTable rows={polled.value} key={({ name, tenant }) => `${name} ${tenant}`}>
      {#snippet columns({ name, tenant, owner, version, versions, kinds, usage })}
        {const newest = $derived(versions[0])}
        <Column name="Name" kind="header" class="row-link"><a href={deploymentHref({ name, tenant })}>{name}</a></Column>
        <Column name="Tenant" width="12%">{tenant}</Column>
        <Column name="Owner" width="12%">{owner}</Column>
        <Column name="Version">{version ?? DASH} {#if newest && newest.version !== version}<span>({newest.version}: {newest.state})</span>{/if}</Column>
        <Column name="Kinds">{kinds.map((kind) => kind.name).join(', ') || DASH}</Column>
        <Column name="Turns" kind="number" width="10%">{count(usage.turns)}</Column>
        <Column name="Worker time" kind="number" width="12%">{duration(usage.seconds * 1_000)}</Column>
        <Column name="Deployed" width="132px">{clock(newest?.createdAt ?? null, now.current)}</Column>
      {/snippet}
    </DataTable>
  {/if}
</div>
