<script lang="ts">
  import { onDestroy, tick, untrack } from 'svelte';

  import { toHex } from '#contract/hex.ts';

  import { useMay, useRouter, useSession } from '../../app/context.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import { param } from '../../app/query-params.ts';
  import { useQuery } from '../../app/query.svelte.ts';
  import { clearOnReconnect } from '../../live/on-reconnect.ts';
  import { reactive } from '../../live/reactive.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Modal from '../../parts/Modal.svelte';
  import Notice from '../../parts/Notice.svelte';
  import Problem from '../../parts/Problem.svelte';
  import Section from '../../parts/Section.svelte';
  import Skeleton from '../../parts/Skeleton.svelte';
  import { createVerifier } from '../../worker/verifier.ts';
  import ConversationList from './ConversationList.svelte';
  import { createConversationStore } from './conversation-store.ts';
  import { shownRequestOf } from './conversation.ts';
  import ExchangeView from './ExchangeView.svelte';
  import { listChatModels } from './chat-models.ts';
  import { createPlayground, type PlaygroundView } from './playground.ts';
  import RequestCode from './RequestCode.svelte';
  import RequestSettings from './RequestSettings.svelte';

  const { http, timing, identity, socket } = useSession();
  const router = useRouter();
  const may = useMay();
  const query = useQuery({ chat: param.text(), model: param.text() });
  const id = $props.id();
  /** The page follows a stream while its end is at most this far below the window. */
  const FOLLOW_PIXELS = 80;

  const { tenant = '', name = '', gridKey = '' } = identity.get() ?? {};
  const verifier = createVerifier();
  const store = createConversationStore(() => localStorage, { tenant, name });
  const playground = createPlayground({ http, timing, store, verifier, gridKey, newId: () => toHex(crypto.getRandomValues(new Uint8Array(8))) });
  const view = reactive(playground.view);
  const list = usePolled(() => listChatModels(http, may('GET /api/models')), () => []);
  onDestroy(clearOnReconnect(socket.connection, () => playground.view.get().problem, playground.clearProblem));
  onDestroy(() => {
    playground.close();
    verifier.close();
  });

  const conversation = $derived(view.current.conversation);
  const pending = $derived(view.current.pending);
  const deletion = $derived(view.current.deletions.at(-1));
  const chosen = $derived(list.value?.find((model) => model.name === conversation.model));
  const options = $derived([
    ...(chosen === undefined && conversation.model !== '' ? [{ value: conversation.model, text: `${conversation.model} (not available)` }] : []),
    ...(list.value ?? []).map((model) => ({ value: model.name, text: model.name })),
  ]);
  let field = $state<HTMLTextAreaElement>();
  /** Follows the last message. */
  let end = $state<HTMLElement>();
  let showsOptions = $state(false);
  let showsCode = $state(false);
  const exchanges = $derived(pending ? [...conversation.exchanges, pending] : conversation.exchanges);

  function choose(model: string): void {
    const mode = list.value?.find((row) => row.name === model)?.mode;
    playground.edit({ model, ...(mode && { mode }) });
  }

  // The address selects the conversation, and names it once it is stored.
  const storedIdOf = ({ saved, conversation: open }: PlaygroundView): string => (saved.some((one) => one.id === open.id) ? open.id : '');
  const storedId = $derived(storedIdOf(view.current));
  playground.open(untrack(() => query.current.chat));
  $effect(() => {
    const { chat } = query.current;
    if (chat !== storedIdOf(playground.view.get())) untrack(() => playground.open(chat));
  });
  $effect(() => {
    const chat = storedId;
    untrack(() => chat !== query.current.chat && query.set({ chat, model: '' }));
  });
  $effect(() => {
    if (conversation.model !== '' || (list.value === null && !list.problem)) return;
    const model = query.current.model || list.value?.[0]?.name;
    if (model !== undefined) untrack(() => choose(model));
  });
  $effect.pre(() => {
    void [pending, conversation.exchanges];
    const bottom = untrack(() => end)?.getBoundingClientRect().bottom ?? 0;
    const isFollowing = bottom > 0 && bottom < innerHeight + FOLLOW_PIXELS;
    if (isFollowing && pending !== null) void tick().then(() => end?.scrollIntoView({ block: 'nearest' }));
  });

  function send(event: Event): void {
    event.preventDefault();
    void playground.send();
    void tick().then(() => end?.scrollIntoView({ block: 'nearest' }));
    field?.focus();
  }
  function onkeydown(event: KeyboardEvent): void {
    // An input method uses Enter to confirm a word.
    if (event.isComposing) return;
    if (event.key === 'Enter' && !event.shiftKey) send(event);
    else if (event.key === 'Escape') playground.stop();
  }
  function startNew(): void {
    playground.open('');
    field?.focus();
  }
  function editLast(): void {
    playground.editLast();
    field?.focus();
  }
</script>

<div class="page">
  <header class="toolbar">
    <h1 tabindex="-1">Playground</h1>
    {#if options.length > 0}
      <select aria-label="Model" bind:value={() => conversation.model || (options[0]?.value ?? ''), choose}>
        {#each options as { value, text } (value)}<option {value}>{text}</option>{/each}
      </select>
    {/if}
    <div class="end">
      <Button onclick={() => router.go('/playground/transcription')}>Transcribe a file</Button>
      <Button aria-expanded={showsOptions} onclick={() => (showsOptions = !showsOptions)}>Options</Button>
      <Button onclick={startNew}>New conversation</Button>
    </div>
  </header>
  {#if list.problem}<Problem problem={list.problem} title="The list of models could not be read." again />{/if}

  <div class={['columns', { 'has-options': showsOptions }]}>
    {#if showsOptions}
      <div class="options">
        <Section title="Options">
          <RequestSettings {conversation} defaults={chosen?.defaults ?? {}} edit={playground.edit} />
          <p><Button disabled={conversation.model === ''} onclick={() => (showsCode = true)}>Request as code</Button></p>
        </Section>
      </div>
    {/if}

    <section class={['chat', { empty: exchanges.length === 0 }]} aria-label={conversation.mode === 'chat' ? 'Chat' : 'Text completion'}>
      <div class="log stack" role="log" aria-label="Messages" aria-busy={pending !== null}>
        {#key conversation.id}
          {#each exchanges as exchange, index (index)}
            {const isVerifying = $derived(view.current.verifying.includes(exchange.reply.completion ?? ''))}
            <ExchangeView {exchange} isMarkdown={conversation.mode === 'chat'} phase={exchange === pending ? 'streaming' : isVerifying ? 'verifying' : 'ended'} wait={chosen?.wait} onverify={playground.verify} />
          {/each}
        {/key}
      </div>
      <i bind:this={end}></i>
      {#if exchanges.length === 0 && conversation.model !== ''}
        <div class="greeting">
          <h2>{conversation.mode === 'chat' ? 'Chat with' : 'Continue a text with'} {conversation.model}</h2>
          <p class="quiet">Your conversations are stored in this browser only. Signing out deletes them.</p>
        </div>
      {/if}
      <div class="composer stack">
        {#if view.current.problem}<Problem problem={view.current.problem} />{/if}
        {#if deletion}
          <Notice tone="note" role="status">
            <div class="toolbar"><p>You have deleted the {deletion.what}.</p><Button onclick={playground.restore}>Undo</Button></div>
          </Notice>
        {/if}
        {#if view.current.isUnsaved}
          <Notice tone="warn" role="status"><p>The browser's storage has no room for this conversation. Delete others, or a reload loses its latest messages.</p></Notice>
        {/if}
        {#if conversation.model !== ''}
          <form onsubmit={send}>
            <label class="hidden" for={id}>Message</label>
            <textarea {id} bind:this={field} bind:value={() => conversation.draft, (draft) => playground.edit({ draft })} {onkeydown} rows={Math.min(10, Math.max(2, conversation.draft.split('\n').length))} placeholder={conversation.mode === 'chat' ? 'Write a message' : 'Write a text for the model to continue'}></textarea>
            <div>
              <p class="quiet desktop-only">Enter sends, Shift+Enter adds a line, Esc stops.</p>
              {#if pending}
                <Button onclick={playground.stop}>Stop</Button>
              {:else}
                {#if conversation.exchanges.length > 0}<Button onclick={editLast}>Edit last message</Button>{/if}
                <Button look="solid" type="submit">Send</Button>
              {/if}
            </div>
          </form>
        {:else if list.value === null && !list.problem}
          <Skeleton label="The list of models is loading" rows={3} />
        {:else if !list.problem}
          <Notice tone="note">
            <p><b>No model is available for chat.</b></p>
            <p>{#if may('POST /api/models/pull')}<a href="/models?pull">Pull a model</a> or <a href="/models?upload">upload one</a> first.{:else}Ask an administrator of the grid to add one, or to allow it for this key.{/if}</p>
          </Notice>
        {/if}
      </div>
    </section>

    {#if view.current.saved.length > 0}<div class="saved"><ConversationList saved={view.current.saved} current={conversation.id} onremove={playground.remove} /></div>{/if}
  </div>
</div>

{#if showsCode}
  <Modal title="Request as code" wide dismissible onclose={() => (showsCode = false)}>
    {#snippet children(close)}
      <RequestCode request={shownRequestOf(conversation)} />
      <p class="dialog-end"><Button onclick={close}>Close</Button></p>
    {/snippet}
  </Modal>
{/if}

<svelte:window onpagehide={playground.flush} onstorage={playground.sync} />

<style>
  .page {
    padding-bottom: 0;
  }
  select {
    max-width: min(100%, 320px);
    height: 30px;
    padding: 0 6px;
    background: var(--field);
    border: 1px solid var(--line-strong);
    border-radius: var(--r-2);
  }
  .columns {
    grid-template: 'saved chat options' / minmax(200px, 1fr) minmax(0, 760px) minmax(0, 1fr);
    gap: var(--sp-6);
  }
  .has-options {
    grid-template-columns: minmax(200px, 1fr) minmax(0, 760px) minmax(280px, 1fr);
  }
  .saved,
  .options {
    position: sticky;
    top: 64px;
    width: 100%;
    max-width: 320px;
  }
  .saved {
    grid-area: saved;
  }
  .options {
    grid-area: options;
    justify-self: end;
  }
  .options p {
    margin-top: var(--sp-4);
  }
  .chat {
    display: flex;
    grid-area: chat;
    flex-direction: column;
    min-width: 0;
    /* The window without the top bar and the heading. */
    min-height: calc(100dvh - 126px);
  }
  .log {
    gap: var(--sp-6);
  }
  i {
    /* Keeps the last line clear of the composer. */
    scroll-margin-bottom: 160px;
  }
  .composer {
    position: sticky;
    bottom: 0;
    gap: var(--sp-2);
    margin-top: auto;
    padding: var(--sp-4) 0;
    background: var(--bg);
  }
  .empty {
    justify-content: center;
    padding-bottom: 16vh;
  }
  .empty .composer {
    margin-top: 0;
  }
  .greeting {
    text-align: center;
  }
  h2 {
    font-size: var(--fs-4);
  }
  form {
    padding: var(--sp-3);
    background: var(--field);
    border: 1px solid var(--line-strong);
    border-radius: 12px;
  }
  form:has(textarea:focus) {
    border-color: var(--verdigris);
    box-shadow: 0 0 0 1px var(--verdigris);
  }
  textarea {
    display: block;
    width: 100%;
    max-height: 40vh;
    padding: 0 var(--sp-1);
    font-size: var(--fs-3);
    resize: none;
    field-sizing: content;
    background: none;
    border: 0;
    outline: none;
  }
  form > div {
    display: flex;
    gap: var(--sp-2);
    align-items: end;
    justify-content: end;
    margin-top: var(--sp-3);
  }
  form p {
    flex: 1;
    padding-left: var(--sp-1);
    font-size: var(--fs-1);
  }
  @media (max-width: 640px) {
    select {
      order: -1;
    }
    .end {
      order: 0;
      margin-left: 0;
    }
  }
  @media (max-width: 1100px) {
    .columns {
      grid-template: 'chat' 'saved' / minmax(0, 1fr);
      gap: var(--sp-4);
      padding-bottom: var(--sp-4);
    }
    .has-options {
      grid-template: 'options' 'chat' 'saved' / minmax(0, 1fr);
    }
    .saved,
    .options {
      position: static;
      max-width: none;
    }
    .chat {
      min-height: calc(100dvh - 220px);
    }
  }
</style>
