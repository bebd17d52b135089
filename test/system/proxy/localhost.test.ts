import assert from 'node:assert/strict'
import http from 'node:http'
import { test } from 'node:test'
import { lacking } from '../../support/needs.ts'
import { NGINX_FILES, NGINX_PACKAGES, startNginx } from '../../support/nginx.ts'
import { startProxy } from '../../support/proxy.ts'
import { request } from '../../support/request.ts'

const skip = lacking(NGINX_FILES, NGINX_PACKAGES)

test("a sidecar keeps nginx's page for localhost closed to other clients", { skip }, async (t) => {
  const url = await startNginx(t, 'location /status { stub_status; allow 127.0.0.1; deny all; }')
  // Other loopback addresses stand for the Pod and its client.
  const { port } = await startProxy(t, url, { podAddresses: ['127.0.0.42'] })
  const statusFor = async (localAddress: string) =>
    (await request(port, { path: '/status', agent: new http.Agent({ localAddress }) })).status
  for (let i = 0; i < 2; i++) {
    assert.equal(await statusFor('127.0.0.1'), 200)
    assert.equal(await statusFor('127.0.0.9'), 403)
  }
})
