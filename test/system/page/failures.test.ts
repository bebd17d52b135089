/** Failed writes, and failures of the page's own requests, on the page of a real proxy. */
import assert from 'node:assert/strict'
import { after, before, describe, test, type TestContext } from 'node:test'
import type { Browser, Page } from 'playwright-core'
import { ROUTE, type Overrides } from '../../support/config.ts'
import { startHoldingUpstream } from '../../support/holding.ts'
import { until } from '../../support/poll.ts'
import { startProxy } from '../../support/proxy.ts'
import { write } from '../../support/request.ts'
import { barriers, startBrowser, visit, withoutBrowser } from './browser.ts'

const isInView = (page: Page) =>
  page.evaluate<boolean>(`(({ top, bottom }) => top > -1 && bottom < innerHeight + 1)(
    document.activeElement.getBoundingClientRect())`)

describe('failures on the page', { skip: withoutBrowser }, () => {
  let browser: Browser
  before(async () => {
    browser = await startBrowser()
  })
  after(() => browser.close())

  async function start(t: TestContext, overrides: Overrides = {}) {
    const api = await startHoldingUpstream(t, {
      respond: ({ url, res }) => void res.writeHead(url.endsWith('/fail') ? 503 : 200).end(),
    })
    const proxy = await startProxy(t, api.url, overrides)
    const open = async (hash = '') => {
      const { page, end } = await visit(browser, `http://127.0.0.1:${proxy.adminPort}/${hash}`)
      t.after(end)
      await page.locator('h1:not(:empty)').waitFor()
      return page
    }
    const put = (path: string, token = 1) => write(proxy.port, token, { path })
    return { api, proxy, open, put }
  }

  test('a 503 leads to its scope, which shows the status and the wait', async (t) => {
    const { open, put } = await start(t)
    await put('/jobs/1')
    await put('/jobs/17/fail')
    const page = await open('#/jobs/1')
    await page.locator('nav').getByText('a write got 503 from the API').waitFor()
    await page.getByRole('link', { name: 'Look at /jobs/17.' }).click()
    await page
      .locator('.verdict', { hasText: /after its 503, so a new owner would wait/ })
      .waitFor()
    await page.locator('.bar .failed').waitFor()
    await page.locator('.bar .settles').waitFor()
    const text = await page.locator('article').innerText()
    assert.match(text, /503 from the API, blocks new owners for/)
    assert.doesNotMatch(text, /Nothing/)
    assert.doesNotMatch(await page.locator('main').innerText(), /replica/)
    assert.deepEqual(await barriers(page), [])
  })

  test('the bar of a write that outlasts responseTimeout ends with the write', async (t) => {
    const { api, open, put } = await start(t, { upstream: { responseTimeoutMs: 2_000 } })
    assert.equal((await put('/jobs/17/held')).status, 504)
    const newer = put('/jobs/17', 2)
    const page = await open('#/jobs/17')
    await page.getByText(/^waiting for ([2-9]|\d\d) s/).waitFor()
    api.release()
    await newer
    await page.locator('.history').getByText('for older writes').waitFor()
    await page.reload()
    const endOf = async (part: string) => {
      await page.locator(part).first().waitFor()
      const boxes = await Promise.all(
        (await page.locator(part).all()).map((one) => one.boundingBox()),
      )
      return Math.max(...boxes.map((box) => (box === null ? 0 : box.x + box.width)))
    }
    assert.ok((await endOf('.bar .waits')) - (await endOf('.bar .open')) < 60)
  })

  test('an overlap of two owners leads to its scope', async (t) => {
    const { api, open, put } = await start(t, { routes: [{ ...ROUTE, mode: 'observe' }] })
    const older = put('/jobs/17/held')
    await until(() => api.held.length > 0)
    await put('/jobs/17', 2)
    api.release()
    await older
    const page = await open()
    assert.match(await page.locator('.headline').innerText(), /overlapped.*"\/jobs\/17"/s)
    await page.getByRole('link', { name: /^\/jobs\/17 a write overlapped/ }).waitFor()
  })

  test('the search finds a scope by a path, a URL or a quotation', async (t) => {
    const { open, put } = await start(t)
    await put('/jobs/217')
    // These displace it from the overview, so that only the store can find it.
    await Promise.all(Array.from({ length: 100 }, (_, i) => put(`/jobs/later-${i}`)))
    const page = await open()
    const search = async (text: string) => {
      await page.getByRole('combobox').fill(text)
      await page.getByText('Searching…').waitFor({ state: 'detached' })
      return page.locator('#found .name').allTextContents()
    }
    const paths = ['/jobs/217/out', '/jobs/217/', 'PUT /jobs/217/out', 'http://api/jobs/217/a?b=c']
    for (const text of [...paths, '"/jobs/217"', "'/jobs/217/out'."])
      assert.deepEqual(await search(text), ['/jobs/217'], text)
    assert.deepEqual(await search('/jobs/218/out'), [])
  })

  test('while the proxy is down, a scope and the search say so, and Enter searches again', async (t) => {
    const { api, proxy, open, put } = await start(t)
    await put('/jobs/1')
    const page = await open()
    await proxy.close()
    await page.evaluate('location.hash = "/jobs/217"')
    await page.locator('article').getByText('cannot be loaded now. No response since').waitFor()
    await page.getByRole('combobox').fill('218')
    await page.getByText('The search has failed').waitFor()

    const admin = { ...proxy.config.admin, port: proxy.adminPort }
    const next = await startProxy(t, api.url, { admin }, {}, proxy.config.data)
    await write(next.port, 1, { path: '/jobs/218' })
    await page.keyboard.press('Enter')
    await page.getByRole('heading', { name: '/jobs/218' }).waitFor()
  })

  test('a name that no request can carry gets its true cause', async (t) => {
    const { open, put } = await start(t)
    await put('/jobs/1')
    const causes = { '..': /No mark/, '.': /No mark/, ['x'.repeat(20_000)]: /got 431/ }
    for (const [name, cause] of Object.entries(causes)) {
      const page = await open(`#${name}`)
      assert.equal(await page.locator('h1').innerText(), 'All is well.')
      assert.match(await page.locator('.verdict').innerText(), cause)
    }
  })

  test('the focus goes to the first new item of an expanded list, and stays in view', async (t) => {
    const { open, put } = await start(t)
    await Promise.all(Array.from({ length: 98 }, (_, i) => put(`/jobs/${i}`)))
    for (let token = 2; token < 30; token++) await put('/jobs/0', token)
    const page = await open()
    await page.getByRole('button', { name: 'and 88 more' }).press('Enter')
    await page.locator('nav li:nth-child(11) a:focus').waitFor()
    assert.ok(await isInView(page))
    await page.getByRole('button', { name: 'Show fewer' }).press('Enter')
    await page.locator('button:focus', { hasText: 'and 88 more' }).waitFor()
    assert.ok(await isInView(page))
    await page.getByRole('button', { name: /older/ }).press('Enter')
    await page.locator('.history tr:nth-child(13):focus').waitFor()
    assert.ok(await isInView(page))
  })
})
