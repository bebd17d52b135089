// Writes a point under a lease, through a proxy with influxdb.yaml.
//
// A stale request fails with error.res.statusCode 409.
import { FencingClient } from 'fencing-proxy-client'
import { InfluxDB } from 'influx'

const url = new URL('http://127.0.0.1:8080')

export function connect(lease, database) {
  return new InfluxDB({
    host: url.hostname,
    port: url.port,
    database,
    options: { headers: lease.headers },
  })
}

await new FencingClient(url).withLease({ scope: '/databases/metrics' }, async (lease) => {
  const influx = connect(lease, 'metrics')
  await influx.createDatabase('metrics')
  await influx.writePoints([{ measurement: 'm', fields: { value: 1 } }])
})
