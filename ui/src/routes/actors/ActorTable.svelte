<script lang="ts">
  import type { ActorRow } from '#contract/api/actor-summary.ts';

  import Cell from '../../parts/Cell.svelte';
  import { count, orDash } from '../../parts/format.ts';
  import Column from '../../parts/table/Column.svelte';
  import DataTable from '../../parts/table/DataTable.svelte';
  import { aliasOfPath } from './actor-kinds.ts';
  import { ACTOR_GLYPHS } from './actor-states.ts';

  const { actors, href }: { actors: readonly ActorRow[]; href: (path: string) => string } = $props();
</script>

<DataTable rows={actors} key={(actor) => actor.path} stacked={false}>
  {#snippet columns(actor)}
    {const alias = $derived(aliasOfPath(actor.path))}
    <Column name="Path" kind="header" class="row-link" title={actor.path}><a href={href(actor.path)}>{actor.path}</a>{#if alias !== null}&ensp;<span class="quiet">{alias}</span>{/if}</Column>
    <Column name="State" width="96px"><Cell kind={ACTOR_GLYPHS[actor.state]} />{actor.state}</Column>
    <Column name="Mailbox" kind="number" width="130px" desktopOnly>{count(actor.mailbox.depth)} <span>of {count(actor.mailbox.capacity)}</span></Column>
    <Column name="Handled" kind="number" width="120px" desktopOnly>{count(actor.handled)}</Column>
    <Column name="Restarts" kind="number" width="74px">{count(actor.restarts)}</Column>
    <Column name="Last error" desktopOnly>{orDash(actor.lastError)}</Column>
  {/snippet}
</DataTable>
