<script lang="ts">
  import { tick } from 'svelte';
  import { SvelteSet } from 'svelte/reactivity';

  import { joinLines } from '#contract/agent/join-line.ts';
  import { isConnected } from '#contract/api/device-status.ts';

  import { useSession } from '../../../app/context.ts';
  import { keepDraft } from '../../../app/keep-draft.svelte.ts';
  import { deviceHref } from '../../../app/links.ts';
  import { clusterMapOf } from '../../../live/cluster-map.ts';
  import { reactive } from '../../../live/reactive.svelte.ts';
  import { Action } from '../../../parts/action.svelte.ts';
  import Button from '../../../parts/Button.svelte';
  import Cell from '../../../parts/Cell.svelte';
  import CheckField from '../../../parts/CheckField.svelte';
  import Command from '../../../parts/Command.svelte';
  import Fold from '../../../parts/Fold.svelte';
  import Form from '../../../parts/Form.svelte';
  import { count, counted } from '../../../parts/format.ts';
  import { isLoopback, originOf } from '../../../parts/grid-address.ts';
  import { namesOf } from '../../../parts/name-list.ts';
  import Notice from '../../../parts/Notice.svelte';
  import NumberField from '../../../parts/NumberField.svelte';
  import Problem from '../../../parts/Problem.svelte';
  import Skeleton from '../../../parts/Skeleton.svelte';
  import Tabs from '../../../parts/Tabs.svelte';
  import TextField from '../../../parts/TextField.svelte';
  import EndsWithLogin from '../../settings/EndsWithLogin.svelte';
  import { agentArguments, checkedReleaseKey } from './agent-options.ts';

  /** Creates an enrolment token, shows the join line, and lists the devices that enrol with it. */
  const session = useSession();
  const map = reactive(clusterMapOf(session));

  const TABS = [
    { value: 'sh', text: 'Linux and macOS' },
    { value: 'powershell', text: 'Windows (PowerShell)' },
    { value: 'installed', text: 'CorpGrid is installed' },
  ] as const;
  type Shell = (typeof TABS)[number]['value'];
  const VALID_HOURS = 24;
  const MAX_LISTED = 10;

  let address = $state(location.origin);
  let uses = $state<number | null>(1);
  let pools = $state('');
  let trusted = $state(false);
  let releaseKey = $state('');
  let options = $state({ name: '', site: '', hosts: '' });
  const draft = keepDraft('machine', () => ({ address, uses, pools, trusted, releaseKey, options }), (kept) => ({ address, uses, pools, trusted, releaseKey, options } = kept));
  let shell = $state<Shell>('sh');
  const action = new Action();
  let builders = $state.raw<readonly { id: string }[]>([]);
  const checked = new Set<string>();
  const joined = new SvelteSet<string>();
  let result = $state<HTMLElement>();
  let made = $state.raw<{ url: string; token: string; uses: number; lines: Record<Shell, string>; principal: string; takesUpdates: boolean; endsAt: number | undefined } | null>(null);

  async function create(): Promise<void> {
    const url = originOf(address);
    const body = { name: 'added in the web UI', uses: uses ?? 1, ttlSeconds: VALID_HOURS * 3_600, pools: namesOf(pools), trusted };
    const more = agentArguments(body.uses === 1 ? options : { ...options, name: '' });
    const updates = checkedReleaseKey(releaseKey);
    const scripts = await session.http.joinScripts();
    const { token, gridKey, pin = null, shortened, expiresAt, principal } = await session.http.createToken(body);
    const installed = `corpgrid agent --url ${url}${pin === null ? '' : ` --pin ${pin}`} --token ${token}`;
    const { sh, powershell } = joinLines({ scripts, url, gridKey, token, pin: pin ?? undefined, updates });
    const lines = { sh: sh + more.sh, powershell: powershell + more.powershell, installed: installed + more.sh };
    for (const [id] of map.current.devices) checked.add(id);
    made = { url, token, uses: body.uses, lines, principal, takesUpdates: updates !== undefined, endsAt: shortened && expiresAt };
    draft.discard();
    // The form had the focus.
    await tick();
    result?.focus();
  }

  // Other admins may add machines at the same time. The principal of a device tells whose token it used.
  $effect(() => {
    if (made === null) return;
    const { principal } = made;
    for (const [id] of map.current.devices.filter(([known]) => !checked.has(known))) {
      checked.add(id);
      session.http.deviceTrust(id).then((trust) => trust.principal === principal && joined.add(id), () => checked.delete(id));
    }
  });
  const arrived = $derived(map.current.devices.flatMap(([id, name], index) => (joined.has(id) ? { id, name, index } : [])));
</script>

{#if !map.current.isLoaded}
  <Skeleton label="The devices are loading" />
{:else if made === null}
  <Form submit="Create join line" onsubmit={create}>
    <TextField label="Address of the grid" name="url" hint="As the new machine reaches it." required bind:value={address} />
    <NumberField label="Number of machines" name="uses" hint="You get one line to run on each of them. It is valid for {VALID_HOURS} hours." required min={1} max={10_000} step={1} bind:value={uses} />
    {#if uses === 1}<TextField label="Name" name="name" placeholder="default: its host name" maxlength={120} bind:value={options.name} />{/if}
    <TextField label="Site" name="site" placeholder="e.g. office" hint="Optional. The map groups devices by site." maxlength={120} bind:value={options.site} />
    <Fold title="More options" hint="pools, hosts, trust, updates">
      <TextField label="Pools" name="pools" hint="Optional. The device pools of these machines, separated by commas." bind:value={pools} />
      <TextField label="Allowed hosts" name="hosts" placeholder="e.g. api.example.com, *.example.org:8443" hint="Jobs on these machines may ask for these hosts, if their tenant allows them too. Linux only." bind:value={options.hosts} />
      <CheckField label="Trust these machines" name="trusted" hint="They decide results alone, and can receive secrets." bind:checked={trusted} />
      <TextField label="Release key" name="releaseKey" hint="They accept updates that this key has signed. Without one, they take no updates." bind:value={releaseKey} />
    </Fold>
  </Form>
{:else}
  <div class="stack">
    <p tabindex="-1" bind:this={result}>
      Run this line on {made.uses === 1 ? 'the machine' : `up to ${counted(made.uses, 'machine')}`}. It contains a secret token, which only Copy includes in full.
    </p>
    <!-- Only an agent that a join line has installed can be updated. -->
    <Tabs label="Operating system" tabs={TABS.filter(({ value }) => value !== 'installed' || !made?.takesUpdates)} selected={shell} onselect={(value) => (shell = value)}>
      <Command text={made.lines[shell]} secret={made.token} />
    </Tabs>
    <EndsWithLogin what="line" expiresAt={made.endsAt} />
    {#if isLoopback(made.url)}
      <Notice tone="warn"><p>Only this machine can reach {made.url}. For others, start the grid with <code>--listen 0.0.0.0</code> and enter its network address.</p></Notice>
    {/if}
    <div role="status">
      {#each arrived.slice(0, MAX_LISTED) as { id, name, index } (id)}
        {const connected = $derived(isConnected(map.current.cells[index]?.status ?? 'enrolled'))}
        <p><Cell kind={connected ? 'agreed' : 'waiting'} /> <a href={deviceHref(id)}>{name}</a> {connected ? 'has joined' : 'is enrolled, and not connected'}.</p>
        {#if builders.some((builder) => builder.id === id)}<p>It builds environments.</p>{:else}<Button title={name} busy={action.busy} onclick={() => action.run(async () => (builders = await session.http.addBuilder(id)))}>Let it build environments</Button>{/if}
      {:else}
        <p><Cell kind="running" /> Waiting for a machine to join…</p>
      {/each}
      {#if arrived.length > MAX_LISTED}<p>And {count(arrived.length - MAX_LISTED)} more.</p>{/if}
    </div>
    {#if action.problem}<Problem problem={action.problem} />{/if}
  </div>
{/if}

<style>
  p:focus {
    outline: none;
  }
  a {
    font-weight: 560;
  }
</style>
