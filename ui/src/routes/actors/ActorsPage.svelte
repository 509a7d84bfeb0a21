<script lang="ts">
  import { useSession } from '../../app/context.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import { param } from '../../app/query-params.ts';
  import { useQuery } from '../../app/query.svelte.ts';
  import FindField from '../../parts/FindField.svelte';
  import { count, counted } from '../../parts/format.ts';
  import Problem from '../../parts/Problem.svelte';
  import Section from '../../parts/Section.svelte';
  import Skeleton from '../../parts/Skeleton.svelte';
  import { nameOfKind } from './actor-kinds.ts';
  import ActorInspector from './ActorInspector.svelte';
  import ActorTable from './ActorTable.svelte';
  import CrashTable from './CrashTable.svelte';
  import KindTree from './KindTree.svelte';

  /** The supervision tree of the coordinator that serves this page. */
  const POLL_MS = 2_000;
  const query = useQuery({ kind: param.text(), find: param.text(), actor: param.text() });
  const { kind, find, actor } = $derived(query.current);
  const { http } = useSession();
  const polled = usePolled(http.actorSummary, () => [{ kind: kind || undefined, find: find.trim() || undefined }], POLL_MS);
  const summary = $derived(polled.value);

  let list = $state<HTMLElement>();

  const total = (field: 'count' | 'queued' | 'restarts'): number => summary?.kinds.reduce((sum, row) => sum + row[field], 0) ?? 0;
  const actorHref = (path: string): string => query.href({ actor: path });
</script>

<div class="page">
  <header class="toolbar">
    <h1 tabindex="-1">Actors</h1>
    {#if summary}
      <p class="quiet">{counted(total('count'), 'actor')}, {counted(total('queued'), 'queued message')}, {counted(total('restarts'), 'restart')}, {counted(summary.deadLetters, 'dead letter')}</p>
    {/if}
  </header>
  {#if polled.problem}<Problem problem={polled.problem} title="The actors could not be read." again />{/if}
  {#if summary}
    {#if summary.crashes.length > 0}
      <Section title="Recent crashes" hint="Newest first"><CrashTable crashes={summary.crashes} href={actorHref} /></Section>
    {/if}
    <Section title="Supervision tree" hint="One row per kind of actor. Select a kind to list its actors.">
      <KindTree kinds={summary.kinds} selected={kind} href={(next) => query.href({ kind: next })} onselect={() => list?.scrollIntoView({ block: 'center' })} />
    </Section>
    {const shown = $derived(summary.matching > summary.actors.length ? `The first ${summary.actors.length} of ${count(summary.matching)}. ` : '')}
    <Section title={kind === '' ? 'All actors' : `Actors of the kind ${nameOfKind(kind)}`} hint="{shown}Sorted by restarts, then by mailbox depth.">
      {#snippet controls()}
        <div class="toolbar" bind:this={list}>
          {#if kind !== ''}<a href={query.href({ kind: '' })}>All kinds</a>{/if}
          <FindField label="Find an actor" value={find} onfind={(text) => query.set({ find: text })} />
        </div>
      {/snippet}
      {#if summary.matching > 0}<ActorTable actors={summary.actors} href={actorHref} />{:else}<p class="quiet">No actor matches.</p>{/if}
    </Section>
  {:else if !polled.problem}
    <Skeleton label="The actors are loading" />
  {/if}
  {#if actor !== ''}
    {#key actor}<ActorInspector path={actor} onclose={() => query.set({ actor: '' })} />{/key}
  {/if}
</div>
