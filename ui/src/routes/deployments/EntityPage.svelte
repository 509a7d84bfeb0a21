<script lang="ts">
  import { useMay, useNow, useRouter, useSession } from '../../app/context.ts';
  import { deploymentHref, deviceHref } from '../../app/links.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Confirm from '../../parts/Confirm.svelte';
  import { bytes, clock, count, counted, DASH, duration } from '../../parts/format.ts';
  import ReadState from '../../parts/ReadState.svelte';
  import Section from '../../parts/Section.svelte';
  import Column from '../../parts/table/Column.svelte';
  import DataTable from '../../parts/table/DataTable.svelte';
  import { useDeployment } from './addresses.ts';
  import DeploymentLog from './DeploymentLog.svelte';
  import SendButton from './SendButton.svelte';
  import SetAsideTable from './SetAsideTable.svelte';
  import TextBlock from './TextBlock.svelte';
  import { useWatchedState } from './watched-state.svelte.ts';

  const { deployment: name, kind, entity: id }: { deployment: string; kind: string; entity: string } = $props();
  const MAX_INDENTED_LENGTH = 20_000;
  const now = useNow();
  const { http } = useSession();
  const router = useRouter();
  const may = useMay();
  const address = useDeployment(() => name);
  const at = $derived(address.current);
  const polled = usePolled(http.entity, () => [at, { kind, id }], 2_000);
  const deployment = usePolled(http.deployment, () => [at], 30_000);
  const isReadable = $derived(polled.value !== null);
  const watched = useWatchedState(() => (isReadable ? [at, { kind, id }] : null));
  let confirm: Confirm;
  let reply = $state<string | null>(null);

  /** A state that was cut, or cannot be shown, is not JSON. */
  function indented(state: string): string {
    try {
      return state.length > MAX_INDENTED_LENGTH ? state : JSON.stringify(JSON.parse(state), null, 2);
    } catch {
      return state;
    }
  }
</script>

<div class="page">
  <header class="toolbar">
    <div>
      <p class="trail"><a href="/deployments">Deployments</a> / <a href={deploymentHref(at)}>{name}</a> / {kind}</p>
      <h1 tabindex="-1">{id}</h1>
    </div>
    {#if polled.value && may('DELETE /api/deployments/:name/entities/:kind/:id')}<div class="end">{#if deployment.value}<SendButton {at} kinds={deployment.value.kinds} entity={{ kind: polled.value.kind, id }} onreply={(text) => (reply = text)} />{/if}<Button onclick={() => confirm.open()}>Delete</Button></div>{/if}
  </header>
  {#if reply !== null}<Section title="Reply"><TextBlock text={reply} /></Section>{/if}
  {#if polled.problem || polled.value === null}
    <ReadState {polled} what="entity" verb="is" rows={6} />
  {:else}
    {const { turns, activeAt, device, deviceName, crashes, lastCrash, state: preview, stateBytes, queued, mailbox, timers, setAside } = $derived(polled.value)}
    {const state = $derived(watched.json === undefined ? preview : watched.json)}
    <dl class="properties">
      <dt>Device</dt>
      <dd>{#if device === null}{DASH}{:else}<a href={deviceHref(device)}>{deviceName ?? device}</a>{/if}</dd>
      <dt>Last turn</dt>
      <dd>{clock(activeAt || null, now.current, 'seconds')}</dd>
      <dt>Turns</dt>
      <dd>{count(turns)}</dd>
      <dt>Crashes</dt>
      <dd>{count(crashes)}</dd>
    </dl>
    <SetAsideTable {at} messages={setAside} onchange={() => polled.refresh()} />
    <Section title="State" hint={watched.json === undefined ? bytes(stateBytes) : `${bytes(stateBytes)}, live`}>
      {#if state === null}<p class="quiet">It has saved nothing.</p>{:else}<TextBlock text={indented(state)} />{/if}
    </Section>
    <Section title="Mailbox" hint={counted(queued, 'message')}>
      {#if mailbox.length > 0}
        <DataTable rows={mailbox}>
          {#snippet columns(queuedMessage)}
            <Column name="Message" kind="header" width="25%">{queuedMessage.message}</Column>
            <Column name="Payload" title={queuedMessage.payload}><code>{queuedMessage.payload.slice(0, 200) || DASH}</code></Column>
            <Column name="Crashes" kind="number" width="100px">{count(queuedMessage.crashes)}</Column>
          {/snippet}
        </DataTable>
      {/if}
    </Section>
    <Section title="Timers" hint={timers.length === 0 ? 'none' : ''}>
      {#if timers.length > 0}
        <DataTable rows={timers} key={(timer) => timer.name}>
          {#snippet columns(timer)}
            <Column name="Name" kind="header" width="25%">{timer.name}</Column>
            <Column name="Due">{clock(timer.dueAt, now.current, 'seconds')}</Column>
            <Column name="Repeats every">{timer.everyMs === undefined ? DASH : duration(timer.everyMs)}</Column>
            <Column name="Crashes" kind="number" width="100px">{count(timer.crashes ?? 0)}</Column>
          {/snippet}
        </DataTable>
      {/if}
    </Section>
    {#if lastCrash !== null}
      <Section title="Last crash" hint={clock(lastCrash.at, now.current, 'seconds')}><TextBlock text={lastCrash.error} /></Section>
    {/if}
    <Section title="Log"><DeploymentLog {at} entity={{ kind: polled.value.kind, id }} /></Section>
  {/if}
</div>
<Confirm bind:this={confirm} title="Delete this entity?" confirm="Delete the entity" onconfirm={() => http.deleteEntity(at, { kind, id }).then(() => router.go(deploymentHref(at)))}>
  <p>Its state, messages and timers are deleted. Its next message starts it without a state.</p>
</Confirm>
