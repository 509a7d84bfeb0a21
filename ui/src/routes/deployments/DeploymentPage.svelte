<script lang="ts">
  import { useMay, useRouter, useSession } from '../../app/context.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import { param } from '../../app/query-params.ts';
  import { useQuery } from '../../app/query.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Confirm from '../../parts/Confirm.svelte';
  import FigureBand from '../../parts/FigureBand.svelte';
  import { bytes, count, counted, duration } from '../../parts/format.ts';
  import Notice from '../../parts/Notice.svelte';
  import ReadState from '../../parts/ReadState.svelte';
  import Section from '../../parts/Section.svelte';
  import Sentence from '../../parts/Sentence.svelte';
  import Tabs from '../../parts/Tabs.svelte';
  import { useDeployment } from './addresses.ts';
  import DeploymentLog from './DeploymentLog.svelte';
  import EntityTable from './EntityTable.svelte';
  import LimitsButton from './LimitsButton.svelte';
  import SendButton from './SendButton.svelte';
  import SetAsideTable from './SetAsideTable.svelte';
  import TextBlock from './TextBlock.svelte';
  import VersionTable from './VersionTable.svelte';

  const { deployment: name }: { deployment: string } = $props();
  const TABS = [
    { value: 'entities', text: 'Entities' },
    { value: 'versions', text: 'Versions' },
    { value: 'log', text: 'Log' },
  ] as const;
  const { http } = useSession();
  const router = useRouter();
  const may = useMay();
  const query = useQuery({ tab: param.oneOf(['entities', 'versions', 'log'], 'entities') });
  const address = useDeployment(() => name);
  const at = $derived(address.current);
  const polled = usePolled(http.deployment, () => [at]);
  const isReadable = $derived(may('GET /api/deployments/:name/entities', polled.value?.owner));
  const setAside = usePolled(http.setAside, () => (isReadable && polled.value?.setAside ? [at] : null));
  let confirm: Confirm;
  let reply = $state<string | null>(null);

  function refresh(): void {
    polled.refresh();
    setAside.refresh();
  }
</script>

<div class="page">
  <header class="toolbar">
    <div>
      <p class="trail"><a href="/deployments">Deployments</a>{#if polled.value}&nbsp;/ {polled.value.tenant} / {polled.value.owner}{/if}</p>
      <h1 tabindex="-1">{name}</h1>
    </div>
    {#if polled.value}
      <div class="end">
        {#if polled.value.kinds.length > 0 && may('POST /api/deployments/:name/:kind/:id')}<SendButton {at} kinds={polled.value.kinds} onreply={(text) => ((reply = text), refresh())} />{/if}
        {#if may('PUT /api/deployments/:name/limits')}<LimitsButton {at} limits={polled.value.limits} onchange={refresh} />{/if}
        {#if may('DELETE /api/deployments/:name', polled.value.owner)}<Button onclick={() => confirm.open()}>Delete</Button>{/if}
      </div>
    {/if}
  </header>
  {#if reply !== null}<Section title="Reply"><TextBlock text={reply} /></Section>{/if}
  {#if polled.problem || polled.value === null}
    <ReadState {polled} what="deployment" verb="is" rows={6} />
  {:else}
    {const { owner, version, versions, kinds, entities, stateBytes, limits, queued, timers, workers, usage, waiting, warning } = $derived(polled.value)}
    {#if versions[0]?.state === 'failed'}<Notice tone="bad"><p><b>Version {versions[0].version} did not load.</b></p><p>{versions[0].reason}</p></Notice>{/if}
    {#if waiting !== undefined}<Notice tone="warn" role="status"><p><b>The deployment is waiting.</b></p><p><Sentence text={waiting} /></p></Notice>{/if}
    {#if warning !== undefined}<Notice tone="warn"><p><Sentence text={warning} /></p></Notice>{/if}
    <FigureBand
      figures={[
        { label: 'Version', value: count(version), note: counted(workers.length, 'worker') },
        { label: 'Entities', value: count(entities), note: `${limits.entities === null ? '' : `of ${count(limits.entities)}; `}${counted(timers, 'timer')}` },
        { label: 'State', value: bytes(stateBytes), note: limits.bytes === null ? 'no limit' : `of ${bytes(limits.bytes)}` },
        { label: 'Queued messages', value: count(queued), note: `${count(polled.value.setAside)} set aside` },
        { label: 'Turns', value: count(usage.turns), note: `${duration(usage.seconds * 1_000)} of worker time` },
      ]}
    />
    {#if isReadable}
      {#if polled.value.setAside > 0}<SetAsideTable {at} messages={setAside.value ?? []} total={polled.value.setAside} onchange={refresh} />{/if}
      <Tabs label="Views of the deployment" tabs={TABS} selected={query.current.tab} onselect={(tab) => query.set({ tab })}>
        {#if query.current.tab === 'entities'}
          <EntityTable {at} kinds={kinds.map((kind) => kind.name)} />
        {:else if query.current.tab === 'versions'}
          <VersionTable {at} {versions} onchange={refresh} />
        {:else}
          <DeploymentLog {at} />
        {/if}
      </Tabs>
    {:else}
      <Notice tone="note"><p>This deployment belongs to <b>{owner}</b>. You can call it, but its entities and its log are private.</p></Notice>
    {/if}
  {/if}
</div>
<Confirm bind:this={confirm} title="Delete {name}?" confirm="Delete the deployment" onconfirm={() => http.deleteDeployment(at).then(() => router.go('/deployments'))}>
  <p>The state, messages and timers of all its entities are deleted. This cannot be undone.</p>
</Confirm>
